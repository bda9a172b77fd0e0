// Requests to the daemon, and the folder that they are about.

import { word } from './text.js';

/** @type {?Folder} */
let chosen = null;

/** @param {?Folder} next */
export function choose(next) {
  chosen = next;
}

/** The folder that the page shows. */
export function folder() {
  if (!chosen) throw new Error('No daemon of this folder is running on this host.');
  return chosen;
}

/** Its path as a word of a shell command, or a placeholder if the visitor may not see it. */
export const folderWord = () => folder().shell_path ?? 'FOLDER';

/** The query of an address, without the empty fields. @param {Fields} fields */
export function encode(fields) {
  const present = Object.entries(fields).filter(([, value]) => value || value === 0);
  return present.map(([name, value]) => `${name}=${encodeURIComponent(String(value)).replaceAll('%2F', '/')}`).join('&');
}

/** @param {string} route @param {Fields} fields */
export const url = (route, fields) => `/api/folders/${route}?${encode({ ...fields, daemon: fields.daemon ?? folder().daemon })}`;

/** @param {string} address @param {string} method */
async function request(address, method) {
  const answer = await fetch(address, { method }).catch(() => {
    throw new Error('The connection to the daemon was lost.');
  });
  if (!answer.ok) throw new Error((await answer.text()).trim(), { cause: answer.status });
  return answer.json();
}

/** @param {string} route @param {Fields} fields */
export const get = async (route, fields = {}) => request(url(route, fields), 'GET');
/** @param {string} route @param {Fields} fields */
export const post = async (route, fields) => request(url(route, fields), 'POST');
/** A request of the admin protocol that only reads. @param {(string | false | null | undefined)[]} parts */
export const query = (...parts) => get('query', { request: parts.filter(Boolean).join(' ') });

/** @returns {Promise<Snapshot[]>} The newest first. A cluster whose upgrade is not finished has none. */
export const snapshots = () => query('SNAPSHOT LIST').then((list) => list.snapshots.reverse(), () => []);
/** @param {?number} index Null is the present. @returns {Promise<Moment>} */
export const moment = (index) => query('MOMENT', index !== null && `index ${index}`);
/** @param {string} path @param {number} index @returns {Promise<?Entry>} */
export const entryAt = async (path, index) => (await query(`TREE ${word(path)} ${index} self trees`)).entries[0]?.entry ?? null;

/**
 * The next page of changes that is not empty, the newest first.
 * @param {string} path @param {{node?: string, after?: ?string, since?: number, until?: number}} from @returns {Promise<ChangePage>}
 */
export async function changes(path, from = {}) {
  const { node, after, since, until } = from;
  const range = [since !== undefined && `since ${since}`, until !== undefined && `until ${until}`];
  const page = await query('CHANGES', word(path), node && `node ${word(node)}`, ...range, 'newest-first', after && `after ${word(after)}`, 'trees');
  return page.changes.length === 0 && page.next ? changes(path, { ...from, after: page.next }) : page;
}

/** The folders of this host, each once however many of its nodes run here, and the daemons that do not answer. */
export async function hostFolders() {
  /** @type {string[]} */
  const daemons = await request('/api/folders', 'GET');
  const answers = await Promise.allSettled(daemons.map((daemon) => get('status', { daemon })));
  /** @type {Folder[]} */
  const all = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []));
  /** @param {Folder} it */
  const rank = (it) => (it.status.is_removed ? 3 : ['full', 'read', 'none'].indexOf(it.rights));
  all.sort((one, other) => rank(one) - rank(other));
  return {
    folders: all.filter((it) => it === all.find((first) => first.status.cluster_id === it.status.cluster_id)),
    silent: answers.flatMap((answer, at) => (answer.status === 'rejected' ? `${daemons[at]}: ${answer.reason.message}` : [])),
  };
}

/** @type {Map<string, {value?: Totals, isLoading?: boolean}>} */
const knownTotals = new Map();

/** The latest totals of a folder. Counting takes a while, so newer ones are there at a later call. @param {Folder} of */
export function totals({ daemon, rights, status }) {
  const known = knownTotals.get(status.cluster_id) ?? {};
  knownTotals.set(status.cluster_id, known);
  if (rights !== 'none' && !known.isLoading) {
    known.isLoading = true;
    get('totals', { daemon }).catch(() => null).then((value) => Object.assign(known, { value: value ?? known.value, isLoading: false }));
  }
  return known.value;
}
