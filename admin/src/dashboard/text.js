// Numbers, times, paths and states in words.

/** Characters that control a terminal or reorder text, as `is_misleading` in the daemon, without the tab. */
const MISLEADING = /[\u0001-\u0008\u000a-\u001f\u007f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;
const FIGURES = new Intl.NumberFormat('en');
const CLOCK = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const TIMES = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

/** @param {?number} [value] */
export const number = (value) => (typeof value === 'number' ? FIGURES.format(value) : '–');
/** @param {number} count @param {string} one */
export const counted = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;
/** A file can have a modification time that no date can hold. @param {?number} ms */
export const time = (ms) => (ms && Number.isFinite(new Date(ms).getTime()) ? TIMES.format(ms) : '');
/** A time without its date, if that is the date of the one shown beside it. @param {number} ms @param {number} other */
export const timeBeside = (ms, other) => (time(ms) && new Date(ms).toDateString() === new Date(other).toDateString() ? CLOCK.format(ms) : time(ms));
/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
/** @param {number[]} values */
export const sum = (values) => values.reduce((all, value) => all + value, 0);

/** @param {?number} [value] */
export function bytes(value) {
  if (typeof value !== 'number') return '';
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  const unit = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, value)) / 3));
  const scaled = value / 1000 ** unit;
  return `${scaled < 10 && unit > 0 ? scaled.toFixed(1) : Math.floor(scaled)} ${units[unit]}`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 90) return `${seconds} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  return seconds < 129600 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

/** @param {string} text */
const escapeBytes = (text) => [...new TextEncoder().encode(text)].map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('');

/** @param {string} text */
export const harmless = (text) => text.replace(MISLEADING, escapeBytes);

/**
 * A path of JSON as `pickbox` prints and reads it. The page, its addresses and its requests all use this form.
 * @param {string} path
 */
export function pathText(path) {
  const escaped = path.replace(/[\n\r\t\\]/g, (char) => JSON.stringify(char).slice(1, -1));
  return harmless(escaped.replace(/\u0000([0-9a-f]{2})/g, '\\x$1'));
}

/** What a hook or a mirror follows. @param {?string} path */
export const scope = (path) => (path === null ? '–' : pathText(path) || 'the whole folder');
/** A text as one word of a request. The empty path is the top of the folder. @param {string} text */
export const word = (text) => text.replace(/[\s"]/g, escapeBytes) || '.';
/** @param {string} path */
export const baseName = (path) => path.slice(path.lastIndexOf('/') + 1);
/** @param {Status} status */
export const folderPath = (status) => (status.data_dir ? harmless(status.data_dir) : `Folder ${status.cluster_id.slice(0, 8)}`);

/** The verdict in a word, and its tone. @param {Status} status @returns {[string, string]} */
export function verdict(status) {
  if (status.is_removed) return ['Removed', 'warn'];
  if (status.verdict === 'ok') return ['OK', 'ok'];
  return status.verdict === 'degraded' ? ['Degraded', 'warn'] : ['No majority', 'bad'];
}

/** What a change did, and its tone. @param {Difference} change @returns {[string, string?]} */
export function changeWords({ before, after, from }) {
  if (!before) return ['added', 'ok'];
  if (!after) return ['deleted', 'bad'];
  if (before.sha256 !== after.sha256 || before.tree !== after.tree || before.target !== after.target) return ['edited', 'warn'];
  if (from) return ['renamed'];
  if (before.mode !== after.mode) return [`mode ${before.mode} → ${after.mode}`];
  return [JSON.stringify(before.owner) === JSON.stringify(after.owner) ? 'attributes' : 'owner'];
}

/** @param {Hold} hold */
export function heldWords({ files, directories }) {
  return [files && counted(files, 'file'), directories && counted(directories, 'directory', 'directories')].filter(Boolean).join(' and ');
}
