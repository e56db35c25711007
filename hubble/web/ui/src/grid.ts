// Places the cards of a large map. That is quicker than a message to the worker, and an arrow is routed only if it is drawn.

import { byId, CARD, MARGIN, type Placement, type Point, type Sketch, side } from "./shapes";

const STEP = { x: CARD.width + 52, y: CARD.height + 28 };
/** Around the cards of an island, whose title is above them. */
const PADDING = { side: 14, top: 28 };

/** Islands in rows, each with its cards in the order of their names. */
export function inGrid(cards: Sketch["cards"]): Placement {
  const widest = Math.max(7, Math.ceil(Math.sqrt(cards.length) * 0.8));
  const placement: Placement = {
    width: 0,
    height: 0,
    isGrid: true,
    cards: new Map(),
    islands: new Map(),
    arrows: new Map(),
  };
  const members = new Map<string, string[]>();
  for (const { id, island } of cards.toSorted(byId)) members.set(island, [...(members.get(island) ?? []), id]);
  let [x, y] = [MARGIN, MARGIN];
  for (const [island, ids] of members) {
    const columns = Math.min(widest, Math.ceil(Math.sqrt(ids.length) * 0.8));
    const width = (columns - 1) * STEP.x + CARD.width + 2 * PADDING.side;
    const height = Math.ceil(ids.length / columns) * STEP.y + PADDING.top - PADDING.side;
    if (x > MARGIN && x + width > (widest + 1) * STEP.x) [x, y] = [MARGIN, placement.height];
    if (island) placement.islands.set(island, { x, y, width, height });
    for (const [at, id] of ids.entries()) {
      const [column, row] = [at % columns, Math.floor(at / columns)];
      placement.cards.set(id, { x: x + PADDING.side + column * STEP.x, y: y + PADDING.top + row * STEP.y });
    }
    x += width + MARGIN;
    placement.width = Math.max(placement.width, x + MARGIN);
    placement.height = Math.max(placement.height, y + height + MARGIN);
  }
  return placement;
}

/** The path of an arrow between two cards. */
export function pathInGrid(start: Point, end: Point): string {
  const middle = (card: Point) => ({ x: card.x + CARD.width / 2, y: card.y + CARD.height / 2 });
  const [one, other] = [side(start, middle(end)), side(end, middle(start))];
  // A straight line through a row would look like arrows between the cards on its way.
  const bow = start.y === end.y && Math.abs(start.x - end.x) > 1.5 * STEP.x ? Math.sign(start.x - end.x) * 50 : 0;
  const out = (at: Point, card: Point) => `${at.x + (at.x > card.x ? 48 : -48)},${at.y + bow}`;
  return `M${one.x},${one.y}C${out(one, start)} ${out(other, end)} ${other.x},${other.y}`;
}
