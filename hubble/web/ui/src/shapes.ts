// What the page and the worker of layout.ts say to each other.

export const CARD = { width: 164, height: 46 };

export type Point = { x: number; y: number };
/** The point is its upper left corner. */
export type Box = Point & { width: number; height: number };

export interface Sketch {
  cards: { id: string; island: string }[];
  arrows: { id: string; from: string; to: string }[];
}

export interface Placement {
  width: number;
  height: number;
  /** In a grid arrows have no labels, and pass behind cards. */
  isGrid: boolean;
  cards: Map<string, Point>;
  islands: Map<string, Box>;
  arrows: Map<string, { path: string; label?: Point }>;
}
