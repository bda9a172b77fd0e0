// The two charts of the overview.

import { draw, make, note } from '../dom.js';
import { bytes, counted, sum } from '../text.js';

/** How many samples, about one a second, the chart of the data rate shows. */
const SAMPLES_MAX = 120;
/** The bounds of `spread`, in milliseconds. */
const SPREAD_MS = [2, 5, 10, 20, 50, 100, 250, 1000, 5000];

/** @param {string} title @param {string} text @param {number[]} values @param {[number, string][]} marks Percent and label. */
function chart(title, text, values, marks) {
  const [most, step, floor] = [Math.max(1, ...values), 100 / values.length, 72];
  const bars = values.map((value, at) => {
    const height = Math.ceil((value / most) * floor);
    return value > 0 && draw('rect', { x: `${(at + 0.05) * step}%`, width: `${step * 0.9}%`, y: floor - height, height });
  });
  const labels = marks.map(([x, label]) => draw('text', { x: `${x}%`, y: floor + 16, 'text-anchor': { 0: 'start', 100: 'end' }[x] ?? 'middle' }, label));
  const axis = draw('line', { x2: '100%', y1: floor, y2: floor });
  return make('section', { class: 'card' }, make('div', {}, make('h2', {}, title), note(text)), draw('svg', { class: 'chart', 'aria-hidden': true }, axis, ...bars, ...labels));
}

/** Returns a function that adds a sample and draws the data rate. */
export function rateChart() {
  /** @type {number[]} */
  const rates = new Array(SAMPLES_MAX).fill(0);
  let before = { at: 0, total: Infinity };
  return (/** @type {Status} */ { counters, node_id: name }) => {
    // Small files travel in the replicated log, and large ones beside it.
    const now = { at: performance.now(), total: counters.wal_bytes + counters.content_sent + counters.content_received };
    const rate = Math.max(0, (1000 * (now.total - before.total)) / Math.max(1000, now.at - before.at));
    before = now;
    rates.shift();
    rates.push(rate);
    return chart(`Data rate of ${name}`, `${bytes(rate)}/s now, ${bytes(Math.max(...rates))}/s at the peak`, rates, [[0, '2 min ago'], [100, 'now']]);
  };
}

/** @param {Status} status */
export function delayChart({ nodes }) {
  const counts = [...SPREAD_MS, Infinity].map((_, at) => sum(nodes.map((node) => node.spread?.counts[at] ?? 0)));
  const labels = SPREAD_MS.map((ms) => (ms >= 1000 ? `${ms / 1000} s` : `${ms} ms`));
  const bound = labels[counts.findIndex((_, at) => 2 * sum(counts.slice(0, at + 1)) >= sum(counts))];
  const median = `Median ${bound ? `below ${bound}` : `over ${labels.at(-1)}`} (${counted(sum(counts), 'edit')})`;
  /** @type {[number, string][]} */
  const marks = labels.map((label, at) => [10 * (at + 1), at % 2 === 0 ? label : '']);
  return chart('Time until an edit is on all hosts', sum(counts) > 0 ? median : 'No edit has been measured yet', counts, marks);
}
