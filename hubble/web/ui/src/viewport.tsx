// A window onto a large drawing: it fits the drawing, scrolls, zooms, and can be dragged.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Box } from "./shapes";

/** Unless the user zooms, text stays readable and cards do not become huge. */
const FITTING = { least: 0.55, most: 1.15 };
/** Fitting would not bring a drawing with more pixels than this into a window, so it gets a scale that is good to read. */
const HUGE = { area: 5_000_000, scale: 0.85 };
const STEP = 1.25;

/** Pixels that can be scrolled before the drawing is asked for again. */
const SLACK = 100;

interface Props {
  width: number;
  height: number;
  /** Draws at least what lies in this part. */
  children(visible: Box, scale: number): ComponentChildren;
}

export function Viewport({ width, height, children }: Props) {
  const window = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState({ width: 1, height: 1 });
  const [left, setLeft] = useState(0);
  const [top, setTop] = useState(0);
  const [chosen, setChosen] = useState<number | "all">();
  useLayoutEffect(() => {
    const element = window.current;
    if (!element) return undefined;
    const measure = () => setRoom({ width: element.offsetWidth - 2, height: element.offsetHeight - 2 });
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  const whole = Math.min(room.width / width, room.height / height, FITTING.most);
  const least = width * height > HUGE.area ? HUGE.scale : FITTING.least;
  const scale = chosen === "all" ? whole : (chosen ?? Math.max(whole, least));
  const zoom = (factor: number) => setChosen(Math.min(3, Math.max(0.05, scale * factor)));

  // The browser corrects the position only after a drawing has shrunk.
  const from = (scrolled: number, most: number) => (Math.min(scrolled, Math.max(0, most)) - SLACK) / scale;
  const visible = {
    x: from(left, width * scale - room.width),
    y: from(top, height * scale - room.height),
    width: (room.width + 2 * SLACK) / scale,
    height: (room.height + 2 * SLACK) / scale,
  };

  // What was in the middle stays there.
  const before = useRef(scale);
  useLayoutEffect(() => {
    const [element, growth] = [window.current, scale / before.current - 1];
    before.current = scale;
    if (!element || typeof chosen !== "number") return;
    element.scrollBy((element.scrollLeft + room.width / 2) * growth, (element.scrollTop + room.height / 2) * growth);
  });

  return (
    <>
      <div
        class="viewport"
        ref={window}
        onScroll={({ currentTarget }) => {
          setLeft(Math.round(currentTarget.scrollLeft / SLACK) * SLACK);
          setTop(Math.round(currentTarget.scrollTop / SLACK) * SLACK);
        }}
        onPointerMove={(event) => {
          if (event.buttons === 1 && event.pointerType === "mouse") {
            event.currentTarget.scrollBy(-event.movementX, -event.movementY);
          }
        }}
        onWheel={(event) => {
          if (!event.ctrlKey) return;
          event.preventDefault();
          zoom(STEP ** -Math.max(-1, Math.min(1, event.deltaY / 50)));
        }}
      >
        <svg width={width * scale} height={height * scale} viewBox={`0 0 ${width} ${height}`} aria-label="Services">
          {children(visible, scale)}
        </svg>
      </div>
      <div class="zoom">
        <button type="button" aria-label="Zoom out" onClick={() => zoom(1 / STEP)}>
          −
        </button>
        <button type="button" aria-label="Zoom in" onClick={() => zoom(STEP)}>
          +
        </button>
        <button type="button" onClick={() => setChosen("all")}>
          Fit
        </button>
      </div>
    </>
  );
}
