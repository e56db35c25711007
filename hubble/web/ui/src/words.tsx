// Small pieces of text that several parts of the page show.

import type { Verdict } from "./api";

const NUMBERS = new Intl.NumberFormat("en");
const SIGNS: Record<Verdict, string> = { forwarded: "✓", dropped: "✕", audit: "!", traced: "→" };

export const number = (value: number) => NUMBERS.format(Math.round(value));
export const counted = (count: number, noun: string) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
export const cut = (text: string, length: number) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);
export const sentence = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

export function span(seconds: number): string {
  if (seconds < 120) return `${Math.max(0, Math.round(seconds))} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/** The local time, with the day unless that is today. */
export function clock(millis: number): string {
  const date = new Date(millis);
  const day = date.toDateString() === new Date().toDateString() ? "" : `${date.toDateString().slice(4, 10)} `;
  return `${day}${date.toTimeString().slice(0, 8)}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}

/** A verdict has a sign and a word, so that colour is never all that tells. */
export function Badge({ verdict }: { verdict: Verdict }) {
  return (
    <span class={`badge ${verdict}`}>
      <span aria-hidden="true">{SIGNS[verdict]}</span> {verdict}
    </span>
  );
}

export const signOf = (verdict: Verdict) => SIGNS[verdict];
