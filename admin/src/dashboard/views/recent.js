// The latest changes of the overview, one row for each file, and one for each service. The files of a service belong
// together, and mean little one by one.

import { link } from '../address.js';
import { changes, folder } from '../api.js';
import { badge, note, refill, titledTable } from '../dom.js';
import { REPEATS_MAX, addToSpan, isBusy } from '../groups.js';
import { changeWords, counted, time, timeBeside } from '../text.js';
import { label, serviceAround, serviceLink } from './services.js';
import { changeLink, versionWords } from './timeline.js';

/** So many quiet files are shown, and as many busy ones: those cannot push the others out. */
const SHOWN_MAX = 6;
/** How many files are remembered with their counts. */
const KEPT_MAX = 1000;

/**
 * The files that changed last up to `index`, by path, the newest first. `hasOlder`: not all of the history was read.
 * All changes of a service are under its directory. `services` names those directories.
 * @typedef {{index: number, services: string, files: Map<string, import('../groups.js').Span>, hasOlder: boolean}} Recent
 */

/** By cluster. It outlasts the view, so that a busy history is searched only once. @type {Map<string, Recent>} */
const known = new Map();

/** @param {Status} status @param {import('../groups.js').Span} span */
function recentRow(status, span) {
  const { newest, oldest, count } = span;
  const writer = serviceAround(status, newest.path);
  if (!writer) return [changeLink(newest), badge(...changeWords(newest)), newest.node_id, time(newest.wall_ms), versionWords(span)];
  const changed = count > 1 && `${counted(count, 'change')} since ${timeBeside(oldest.wall_ms, newest.wall_ms)}`;
  return [serviceLink(writer, `Data of service ${label(writer)}`), badge('changed'), newest.node_id, time(newest.wall_ms), changed];
}

/** @param {Status} status @param {Recent} recent */
function recentTable(status, { files, hasOlder }) {
  const shown = [];
  const counts = { quiet: 0, busy: 0 };
  for (const file of files.values()) {
    if (counts.quiet === SHOWN_MAX) break;
    if (++counts[isBusy(file) ? 'busy' : 'quiet'] <= SHOWN_MAX) shown.push(file);
  }
  const rows = shown.map((it) => recentRow(status, it));
  const columns = { File: 'name', Change: '', Host: '', Time: 'figure', ...(shown.some((it) => it.count > 1) && { Versions: 'figure sub' }) };
  const rest = [
    counts.busy > SHOWN_MAX && counted(counts.busy - SHOWN_MAX, 'more busy file'),
    hasOlder && counts.quiet < SHOWN_MAX && 'older changes',
  ].filter(Boolean).join(' and ');
  return [...titledTable('Latest changes', columns, rows), rest && note('The ', link('timeline', 'timeline'), ` has ${rest}.`)];
}

/** Puts the files of an earlier time behind those that have changed since. @param {Recent} recent @param {Recent} earlier */
function append(recent, earlier) {
  recent.hasOlder = earlier.hasOlder;
  for (const [path, file] of earlier.files) {
    const newer = recent.files.get(path);
    if (newer) recent.files.set(path, { ...file, newest: newer.newest, count: file.count + newer.count });
    else if (recent.files.size < KEPT_MAX) recent.files.set(path, file);
    else recent.hasOlder = true;
  }
}

/** Reads the changes that are not known yet, and shows the result. @param {Element} element @param {Status} status */
async function load(element, status) {
  const { cluster_id: cluster, applied_index: index, writers = [] } = status;
  const services = JSON.stringify(writers.flatMap((it) => it.service?.directory ?? []));
  const last = known.get(cluster);
  // A node that takes over the page may be behind.
  const earlier = last && last.index <= index && last.services === services ? last : null;
  /** @type {Recent} */
  const recent = { index, services, files: new Map(), hasOlder: true };
  /** @type {?string} */
  let after = null;
  for (let read = 0; recent.hasOlder && read < REPEATS_MAX && recent.files.size < KEPT_MAX; ) {
    const page = await changes('', { after, since: earlier?.index, until: index });
    // Further requests might go to another folder.
    if (!element.isConnected) return;
    page.changes.forEach((change) => addToSpan(recent.files, serviceAround(status, change.path)?.service?.directory ?? change.path, change));
    read += page.changes.length;
    after = page.next;
    recent.hasOlder = after !== null;
    if (earlier) continue;
    refill(element, ...recentTable(status, recent));
    if ([...recent.files.values()].filter((it) => it.count === 1).length >= SHOWN_MAX) break;
  }
  if (earlier && !recent.hasOlder) append(recent, earlier);
  known.set(cluster, recent);
  refill(element, ...recentTable(status, recent));
}

/** Returns a function that keeps the latest changes in an element. @param {Element} element */
export function recentChanges(element) {
  let [index, isLoading] = [-1, false];
  return async (/** @type {Status} */ status) => {
    if (isLoading || index === status.applied_index || folder().rights === 'none') return;
    isLoading = true;
    // A cluster whose upgrade is not finished lists no changes.
    await load(element, status).catch(() => refill(element));
    [index, isLoading] = [status.applied_index, false];
  };
}
