// A window onto a large drawing: it fits the drawing, scrolls, zooms, and can be dragged.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

/** Unless the user zooms, text stays readable and cards do not become huge. */
const FITTING = { least: 0.55, most: 1.15 };
const STEP = 1.25;

export function Viewport({ width, height, children }: { width: number; height: number; children: ComponentChildren }) {
  const window = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState({ width: 1, height: 1 });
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
  const scale = chosen === "all" ? whole : (chosen ?? Math.max(whole, FITTING.least));
  const zoom = (factor: number) => setChosen(Math.min(3, Math.max(0.05, scale * factor)));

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
          {children}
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
