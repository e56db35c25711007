// Builds the page into ../built/, with the licences of the packages in it. `cargo xtask web` runs this.

import { readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

await build({
  entryPoints: ["src/page.tsx", "src/page.css", "src/layout.ts", "src/index.html", "src/icon.svg"],
  loader: { ".html": "copy", ".svg": "copy" },
  outdir: "../built",
  bundle: true,
  minify: true,
  target: "es2022",
  legalComments: "none",
});

const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
const notices = Object.entries(packages)
  .filter(([folder, { dev }]) => folder && !dev)
  .map(([folder, { version, license }]) => {
    const text = readFileSync(`${folder}/LICENSE`, "utf8").trim();
    return `${folder.replace("node_modules/", "")} v${version}: ${license}\n\n${text}\n`;
  });
writeFileSync("../built/licences.txt", notices.join("\n"));
