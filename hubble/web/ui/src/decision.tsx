// Which policies decided about a flow, and what would change that.

import { useState } from "preact/hooks";
import { type FlowId, isDenied, useAnswer, type Verdict } from "./api";
import { sentence } from "./words";

interface Props {
  verdict: Verdict;
  reason: string | undefined;
  /** The policies by direction. */
  policies: [direction: string, policies: string[] | undefined][];
  flow: FlowId | undefined;
}

export function Decision({ verdict, reason, policies, flow }: Props) {
  const named = policies.flatMap(([direction, names = []]) => names.map((name) => ({ direction, name })));
  if (verdict === "traced") return <p class="faint">The address of a Service is translated. Policy decides later.</p>;
  return (
    <>
      {reason && <p>{sentence(reason)}.</p>}
      {verdict === "audit" && <p>It passed only because of audit mode.</p>}
      {named.length > 0 && <h4>{isDenied(verdict) ? "Denied by" : "Allowed by"}</h4>}
      <ul>
        {named.map(({ direction, name }) => (
          <li key={direction + name}>
            <code>{name}</code> <span class="faint">{direction}</span>
          </li>
        ))}
      </ul>
      {isDenied(verdict) ? (
        flow && <Why flow={flow} />
      ) : (
        <p class="faint">
          {named.length > 0
            ? "It would be dropped if a rule denied it, or if these policies applied without allowing it."
            : "No policy is named: none applies, or it decided at the start of the connection."}
        </p>
      )}
    </>
  );
}

function Why({ flow }: { flow: FlowId }) {
  // A link gets a later flow every second. The first one is enough, and keeps the text still.
  const [path] = useState(`api/why?${new URLSearchParams(flow)}`);
  const { value, error } = useAnswer<string[]>(path);
  return (
    <>
      <h4>What would change it</h4>
      {value?.length ? (
        <ul class="why">
          {[...new Set(value)].map((text) => (
            <li key={text}>{text}</li>
          ))}
        </ul>
      ) : (
        <p class="faint">{error ?? (value ? `${flow.node} does not explain its drops.` : `Asking ${flow.node}…`)}</p>
      )}
    </>
  );
}
