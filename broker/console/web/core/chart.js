/**
 * Lines and bars as SVG. The drawing has no text, so it can be stretched to any width; numbers stand beside it as HTML.
 */

import { redraw } from './redraw.js';
import { h } from './view.js';
import { t } from './words.js';
import { when } from './format.js';

/** @typedef {{name: string, values: (number | null)[]}} Line  null: not known at that time */
/** @typedef {(value: number) => string} Format */

const WIDTH = 1000;
const HEIGHT = 100;

/** Where the pointer is, for each chart that has it. @type {Map<string, number>} */
const pointed = new Map();

/**
 * Several lines over time. Their newest values stand above; those of another time while one points at it.
 * @param {object} chart
 * @param {string} chart.id
 * @param {number[]} chart.at      milliseconds since 1970, one for each value
 * @param {Line[]} chart.lines
 * @param {Format} chart.format
 * @param {string} [chart.title]
 * @param {boolean[]} [chart.incomplete]  for each time: a part of the sum is missing
 */
export function lines({ id, at, lines, format, title, incomplete = [] }) {
  const top = niceAbove(Math.max(1, ...lines.flatMap(line => line.values.map(value => value ?? 0))));
  const end = at.at(-1) ?? Date.now();
  const begin = Math.min(at[0] ?? end, end - 1);
  /** @param {number} time */
  const x = time => ((time - begin) / (end - begin)) * WIDTH;
  /** @param {number} value */
  const y = value => HEIGHT - (value / top) * HEIGHT;

  const chosen = pointed.get(id);
  const nearest = chosen === undefined ? at.length - 1 : closest(at, begin + chosen * (end - begin));

  return h(
    'figure.chart',
    h(
      'figcaption',
      lines.map((line, i) =>
        h(
          `span.key.line-${i}`,
          line.name,
          ' ',
          h('b', line.values[nearest] === null || nearest < 0 ? '?' : format(line.values[nearest] ?? 0)),
        ),
      ),
      incomplete.includes(true) && h('span.key.incomplete', t('chart.incomplete')),
      h('span.time', chosen === undefined || nearest < 0 ? title : when(at[nearest])),
    ),
    h(
      'div.plot',
      h(
        'span.scale',
        { 'aria-hidden': 'true' },
        [top, top / 2, 0].map(format).map((text, i, all) => h('span', text !== all[i - 1] && text)),
      ),
      h(
        'svg',
        {
          viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
          preserveAspectRatio: 'none',
          role: 'img',
          'aria-label': t('chart.lines', { names: lines.map(line => line.name).join(', ') }),
          onpointermove: (/** @type {PointerEvent} */ event) => {
            const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
            pointed.set(id, (event.clientX - box.left) / box.width);
            redraw();
          },
          onpointerleave: () => {
            pointed.delete(id);
            redraw();
          },
        },
        runs(incomplete).map(([first, after]) => {
          const [from, to] = [x(at[first]), x(at[after] ?? end)];
          return h('rect.incomplete', { x: from.toFixed(1), width: (to - from).toFixed(1), height: HEIGHT });
        }),
        [0, HEIGHT / 2, HEIGHT].map(height => h('path.grid', { d: `M0 ${height}H${WIDTH}` })),
        lines.map((line, i) =>
          h(`path.line.line-${i}`, {
            d: trace(line.values.map((value, n) => (value === null ? null : [x(at[n]), y(value)]))),
          }),
        ),
        chosen !== undefined && nearest >= 0 && h('path.cursor', { d: `M${x(at[nearest]).toFixed(1)} 0V${HEIGHT}` }),
      ),
      h('span.axis', at.length > 1 && [begin, (begin + end) / 2, end].map(time => h('span', when(time)))),
    ),
  );
}

/** @param {boolean[]} flags @returns {[first: number, after: number][]} where they are true */
function runs(flags) {
  return flags.flatMap((flag, first) =>
    flag && !flags[first - 1] ? [[first, [...flags, false].indexOf(false, first)]] : [],
  );
}

/** @param {([number, number] | null)[]} points  a gap where there is none */
function trace(points) {
  let pen = 'M';
  let path = '';
  for (const point of points) {
    if (point) path += `${pen}${point[0].toFixed(1)} ${point[1].toFixed(1)}`;
    pen = point ? 'L' : 'M';
  }
  return path;
}

/** @param {number} value  the next even digit with noughts, or 1 */
export function niceAbove(value) {
  const size = 10 ** Math.floor(Math.log10(value));
  return size * /** @type {number} */ ([1, 2, 4, 6, 8, 10].find(step => step * size >= value));
}

/**
 * @param {number[]} sorted
 * @param {number} wanted
 */
function closest(sorted, wanted) {
  let best = sorted.length - 1;
  sorted.forEach((value, i) => {
    if (Math.abs(value - wanted) < Math.abs(sorted[best] - wanted)) best = i;
  });
  return best;
}

/**
 * A bar of parts, each from 0 to 1. Its text stands beside it, so it has none.
 * @param {{from: number, to: number, kind: 'full' | 'soft' | 'warning' | 'bad' | 'mark'}[]} parts
 */
export function bar(parts) {
  return h(
    'svg.bar',
    { viewBox: `0 0 ${WIDTH} 10`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    h('rect.track', { width: WIDTH, height: 10 }),
    parts.map(({ from, to, kind }) => {
      const x = Math.min(Math.max(from, 0), 1) * WIDTH;
      const width = Math.max(Math.min(to, 1) * WIDTH - x, kind === 'soft' ? 0 : 8);
      return h(`rect.${kind}`, { x: Math.min(x, WIDTH - width), width, height: 10 });
    }),
  );
}
