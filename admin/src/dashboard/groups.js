// Arranges changes for the timeline: a group for each spell of work of a host, and in it a row for each file.
//
// The versions of a busy file all go to the row of its newest one. They begin no group and keep none together, so the
// other changes are grouped as if that file were quiet.

/** Changes of one host with shorter pauses between them belong together, as for `pickbox undo`. */
const PAUSE_MS = 10_000;
/** A file is busy if a host makes so many versions of it, each within `SERIES_PAUSE_MS` of the one before. */
const BUSY_VERSIONS = 5;
const SERIES_PAUSE_MS = 3_600_000;
/** How many versions a view reads past in its search for other changes, before it asks the user. */
export const REPEATS_MAX = 20_000;

/** @typedef {{newest: Change, oldest: Change, count: number}} Span Some changes. */
/**
 * Its own span is what an undo takes back; a row of a busy file may reach further. `anchor` is its oldest change that
 * is no earlier version of a busy file.
 * @typedef {Span & {anchor: Change, rows: Map<string, Span>}} Group
 */

/** @param {Change} change @returns {Span} */
const emptySpan = (change) => ({ newest: change, oldest: change, count: 0 });

/** @param {Span} span @param {Change} change It is older than the others. */
function extend(span, change) {
  span.oldest = change;
  span.count += 1;
}

/** Adds an older change to the span with this key, or begins it. @param {Map<string, Span>} spans @param {string} key @param {Change} change */
export function addToSpan(spans, key, change) {
  const span = spans.get(key) ?? emptySpan(change);
  spans.set(key, span);
  extend(span, change);
  return span;
}

/** @param {Span} span */
export const isBusy = (span) => span.count >= BUSY_VERSIONS;

/** A rename or a restore never counts as one more version. @param {Change} change */
const subject = ({ node_id: host, path, from, job }) => JSON.stringify([host, path, from, job?.began]);

/** The changes that were read so far. */
export class ChangeGroups {
  /** @type {{change: Change, series: Span}[]} */
  #changes = [];
  /** The oldest series of each subject. @type {Map<string, Span>} */
  #series = new Map();
  /** The oldest change that began a series. @type {?Change} */
  #lastDistinct = null;
  #marks;
  #foldsBusyFiles;
  /** How many changes began a series, how many continued one, and how often the former were apart. */
  #counts = { distinct: 0, repeats: 0, breaks: 0 };

  /** @param {Snapshot[]} marks @param {{foldsBusyFiles: boolean}} options */
  constructor(marks, { foldsBusyFiles }) {
    this.#marks = marks;
    this.#foldsBusyFiles = foldsBusyFiles;
  }

  /** Tells a reader whether it has enough to show, without the work of `groups`. */
  counts() {
    return { ...this.#counts };
  }

  /** @param {Change} change It is older than all that were added. */
  add(change) {
    const key = subject(change);
    const later = this.#foldsBusyFiles && this.#series.get(key)?.oldest;
    if (later && later.wall_ms - change.wall_ms <= SERIES_PAUSE_MS) {
      this.#counts.repeats += 1;
    } else {
      this.#series.delete(key);
      this.#counts.distinct += 1;
      if (this.#lastDistinct && !this.#belongTogether(change, this.#lastDistinct)) this.#counts.breaks += 1;
      this.#lastDistinct = change;
    }
    this.#changes.push({ change, series: addToSpan(this.#series, key, change) });
  }

  /** The groups, the newest first. Those of one host never overlap. @param {{hasOlder: boolean}} history */
  groups({ hasOlder }) {
    // A page can end within an entry, whose other changes an undo must not take back unseen.
    const unfinished = (hasOlder && this.#changes.at(-1)?.change.index) || 0;
    /** @type {Group[]} */
    const groups = [];
    /** The group that has the row of a busy series. @type {Map<Span, Group>} */
    const homes = new Map();
    /** @type {Map<string, Group>} */
    const oldestOfHost = new Map();
    for (const { change, series } of this.#inOrder()) {
      const home = homes.get(series);
      if (home) {
        addToSpan(home.rows, subject(change), change);
        const isAdjacent = home === oldestOfHost.get(change.node_id) && this.#belongTogether(change, home.oldest);
        if (isAdjacent && change.index > unfinished) extend(home, change);
        continue;
      }
      let group = groups.at(-1);
      if (!group || !this.#belongTogether(change, group.anchor)) {
        group = { ...emptySpan(change), anchor: change, rows: new Map() };
        groups.push(group);
        oldestOfHost.set(change.node_id, group);
      }
      group.anchor = change;
      extend(group, change);
      addToSpan(group.rows, subject(change), change);
      if (isBusy(series)) homes.set(series, group);
    }
    return groups;
  }

  /** The paths that the undo of a group selects, including those of busy files whose rows are elsewhere. @param {Group} group */
  pathsDuring({ newest, oldest }) {
    const during = this.#changes.filter(({ change }) => change.node_id === newest.node_id && oldest.index <= change.index && change.index <= newest.index);
    return during.map(({ change }) => change.path);
  }

  /** Whether older changes could add rows to the last group. @param {Group} last */
  mayGrow({ anchor }) {
    const reached = this.#changes.at(-1)?.change ?? anchor;
    return anchor.job ? reached.index > anchor.job.began : anchor.wall_ms - reached.wall_ms <= PAUSE_MS;
  }

  /**
   * An undo takes back whole entries. So within an entry the earlier versions of busy files come last: they must not
   * extend one group to an entry with which the next one begins.
   */
  #inOrder() {
    /** @param {{change: Change, series: Span}} item */
    const rank = ({ change, series }) => Number(isBusy(series) && series.newest !== change);
    return [...this.#changes].sort((one, other) => other.change.index - one.change.index || rank(one) - rank(other));
  }

  /** @param {Change} earlier @param {Change} later */
  #belongTogether(earlier, later) {
    if (earlier.node_id !== later.node_id || earlier.job?.began !== later.job?.began) return false;
    if (this.#marks.some(({ index }) => earlier.index <= index && index < later.index)) return false;
    return Boolean(later.job) || later.wall_ms - earlier.wall_ms <= PAUSE_MS;
  }
}
