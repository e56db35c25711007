// Dark or light: as the system says, until the user chooses.

import { useLayoutEffect, useState } from "preact/hooks";

const KEY = "hubble-theme";

/** A browser may forbid storage. The choice then lasts as long as the page. */
function stored(theme?: string): string | null {
  try {
    if (theme) localStorage.setItem(KEY, theme);
    return localStorage.getItem(KEY);
  } catch {
    return theme ?? null;
  }
}

export function ThemeButton() {
  const [theme, setTheme] = useState(() => stored());
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = theme ?? "";
  }, [theme]);
  const isDark = theme ? theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  return (
    <button type="button" onClick={() => setTheme(stored(isDark ? "light" : "dark"))}>
      {isDark ? "Light" : "Dark"}
      <span class="wide"> theme</span>
    </button>
  );
}
