// What the page and the worker of layout.ts say to each other, and the geometry that both use.

export const CARD = { width: 164, height: 46 };
/** Around the drawing, and between the islands of a grid. */
export const MARGIN = 20;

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
  /** Those of layers; a grid has none. */
  arrows: Map<string, Route>;
}

export type Route = { path: string; label?: Point };

/** The order in which flows came must not change the picture. */
export const byId = (one: { id: string }, other: { id: string }) => (one.id < other.id ? -1 : 1);

/** Where an arrow touches a card: on the side that faces `towards`, and a little towards it. */
export function side(card: Point, towards: Point = card): Point {
  const middle = card.y + CARD.height / 2;
  const shift = Math.max(-15, Math.min(15, (towards.y - middle) / 5));
  return { x: towards.x >= card.x + CARD.width / 2 ? card.x + CARD.width : card.x, y: middle + shift };
}
