// The versions of one file, and the differences between two of them.

import { restoreButton } from '../actions.js';
import { breadcrumbs, go, here, link } from '../address.js';
import { changes, entryAt, folder, query } from '../api.js';
import { diff, downloadLink } from '../diff.js';
import { badge, make, notice, row, select, table, titleBar } from '../dom.js';
import { bytes, changeWords, pathText, time, word } from '../text.js';
import { newsNotice } from './timeline.js';

/** @typedef {{index: number, node_id: string, wall_ms: ?number, words: [string, string?], content: ?Content}} FileState */

/** The states of a path, the newest first. @param {string} path @param {string} after */
async function loadStates(path, after) {
  // The exact past may be shorter than the list of versions, and a cluster has none until its upgrade is finished.
  const page = await changes(path, { after }).catch(() => null);
  /** @type {FileState[]} */
  const states = [];
  for (const change of page?.changes ?? []) {
    const isHere = pathText(change.path) === path;
    if (states.at(-1)?.index === change.index || pathText(change.path).startsWith(`${path}/`)) continue;
    states.push({ ...change, words: changeWords(change), content: isHere ? change.after : await entryAt(path, change.index) });
  }
  /** @type {LoggedVersion[]} */
  const logged = page?.next ? [] : await query('LOG', word(path)).catch(() => []);
  for (const version of logged.filter((it) => !page || it.index <= page.exact_since)) {
    const isDeleted = version.change === 'delete';
    states.push({ ...version, words: isDeleted ? ['deleted', 'bad'] : ['written'], content: isDeleted ? null : version });
  }
  return { states, next: page?.next };
}

/** @returns {Promise<View>} */
export async function fileView() {
  const { text, index } = here();
  const [path, after, news] = [text('path'), text('after'), newsNotice()];
  const { states, next } = await loadStates(path, after);
  const asked = index('at') ?? Math.max(folder().status.applied_index, states[0]?.index ?? 0);
  /** @param {number} limit */
  const versionAt = (limit) => states.find((it) => it.index <= limit)?.index ?? limit;
  const at = versionAt(asked);
  const since = versionAt(index('since') ?? Math.max(0, at - 1));
  const [before, shown] = await Promise.all([since, at].map((wanted) =>
    states.find((it) => it.index === wanted)?.content ?? entryAt(path, wanted).catch(() => null),
  ));
  if (states.length === 0 && !shown) return { parts: [breadcrumbs(path, null), notice('The history has no version of this file.')] };
  const labels = new Map(states.map((it) => [it.index, `${time(it.wall_ms)}, ${it.node_id}`]));
  /** @param {number} chosen @returns {[number, string][]} */
  const choices = (chosen) => (labels.has(chosen) ? [...labels] : [...labels, [chosen, 'Before these versions']]);
  const pickers = titleBar(
    make('h2', {}, 'Differences'),
    select('From', choices(since), since, (value) => go('file', { path, after, since: value, at })),
    select('To', choices(at), at, (value) => go('file', { path, after, since, at: value })),
  );
  // A file that has not changed since the history began has no line of its own.
  const download = states.length === 0 && downloadLink(path, shown);
  const rows = states.map(({ index: version, wall_ms: ms, node_id: host, words, content }, place) => [
    link(time(ms) || `Change ${version}`, 'file', { path, after, at: version }),
    String(version),
    badge(...words),
    host,
    bytes(content?.size),
    content && row(downloadLink(path, content), place === 0 && !after ? badge('current') : restoreButton('Restore', path, content.kind, version, time(ms))),
  ]);
  const versions = table({ Time: 'name', Index: 'detail labelled', Change: '', Host: '', Size: 'figure', Actions: 'controls' }, rows);
  const parts = [
    breadcrumbs(path, null),
    news.element,
    make('section', { class: 'card' }, pickers, diff(before, shown)),
    make('section', { class: 'stack' }, make('h2', {}, 'Versions'), download || versions, next && link('Older versions', 'file', { path, after: next })),
  ];
  return { parts, update: news.update };
}
