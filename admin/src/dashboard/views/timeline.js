// Who changed what and when, with the snapshots in between.

import { openAction, restoreButton, snapshotButton } from '../actions.js';
import { go, here, link, reopen } from '../address.js';
import { changes, folder, snapshots } from '../api.js';
import { badge, button, disclosure, failure, fill, make, note, notice, refill, select, titleBar } from '../dom.js';
import { changeWords, counted, number, pathText, time } from '../text.js';

/** Changes of one host with shorter pauses between them belong together, as for `pickbox undo`. */
const PAUSE_MS = 10_000;
/** How many changes of a group are shown at once, and how many on request. */
const SHOWN_MAX = 5;
const KEPT_MAX = 200;

/** @typedef {{newest: Change, oldest: Change, kept: Change[], count: number}} Group */

/** The path of a change, as a link to what it did. @param {Change} change */
export function changeLink({ path, from, before, after, index }) {
  const name = (from ? `${pathText(from)} → ` : '') + pathText(path);
  if ((after ?? before)?.kind !== 'directory') return link(name, 'file', { path: pathText(path), at: index });
  return link(`${name}/`, 'files', { path: pathText(path), at: after ? index : index - 1 });
}

/** Offers to load a view again once the folder has changed: a list must not move under the pointer. */
export function newsNotice() {
  const [element, { root_digest: digest }] = [make('div', { class: 'stack news', role: 'status' }), folder().status];
  /** @param {Status} status */
  const update = (status) => refill(element, status.root_digest !== digest && button('Show the newest changes', reopen, { class: 'primary' }));
  return { element, update };
}

/** @param {Change} earlier @param {Change} later @param {Snapshot[]} marks */
function belongTogether(earlier, later, marks) {
  if (earlier.node_id !== later.node_id || earlier.job?.began !== later.job?.began) return false;
  if (marks.some(({ index }) => earlier.index <= index && index < later.index)) return false;
  return Boolean(later.job) || later.wall_ms - earlier.wall_ms <= PAUSE_MS;
}

/** @param {Group[]} groups @param {Change} change It is older than all in the groups. @param {Snapshot[]} marks */
function addChange(groups, change, marks) {
  const last = groups.at(-1);
  if (!last || !belongTogether(change, last.oldest, marks)) {
    groups.push({ newest: change, oldest: change, kept: [change], count: 1 });
    return;
  }
  last.oldest = change;
  last.count += 1;
  if (last.kept.length < KEPT_MAX) last.kept.push(change);
}

/** @param {Group} group @param {string} path */
function offerUndo({ newest, oldest, count }, path) {
  const [start, end] = [time(oldest.wall_ms), time(newest.wall_ms)];
  const when = start === end ? `on ${end}` : `from ${start} to ${end}`;
  openAction({
    title: `Undo ${counted(count, 'change')} by ${newest.node_id}`,
    text: `This takes back what ${newest.node_id} changed ${when}. It applies to all hosts, and leaves later work alone.`,
    verb: 'Undo',
    fields: { action: 'undo', path, node: newest.node_id, since: oldest.index - 1, until: newest.index },
    canExclude: true,
  });
}

/** @param {Change[]} list */
const lines = (list) => make('ul', { class: 'lines' }, ...list.map((it) => make('li', {}, badge(...changeWords(it)), changeLink(it))));

/** @param {Group} group @param {string} path @param {Child} loadRest A button, if the start of the group is not loaded yet. */
function groupItem(group, path, loadRest) {
  const { newest, oldest, kept, count } = group;
  const title = `${newest.node_id} ${newest.job ? 'restored' : 'made'} ${loadRest ? 'at least ' : ''}${counted(count, newest.job ? 'item' : 'change')}`;
  const indices = make('span', { class: 'detail' }, ` · index ${oldest.index} to ${newest.index}`);
  const controls = loadRest ? [loadRest] : [
    link('Differences', 'compare', { path, since: oldest.index - 1, at: newest.index }),
    link('Files before', 'files', { path, at: oldest.index - 1 }),
    folder().rights === 'full' && button('Undo', () => offerUndo(group, path)),
  ];
  const rest = () => make('div', {}, lines(kept.slice(SHOWN_MAX)), count > kept.length && note(`and ${number(count - kept.length)} more`));
  return make(
    'li',
    { class: 'card' },
    titleBar(make('div', {}, make('h2', {}, title), note(time(newest.wall_ms), indices)), ...controls),
    lines(kept.slice(0, SHOWN_MAX)),
    count > SHOWN_MAX && disclosure([`${number(count - SHOWN_MAX)} more`], rest, false),
  );
}

/** @param {Snapshot} snapshot @param {string} path */
function snapshotItem({ name, index, wall_ms: ms }, path) {
  const bar = titleBar(
    make('div', {}, make('h2', {}, `Snapshot ${name}`), note(time(ms))),
    link('Compare with now', 'compare', { path, since: index }),
    link('Browse', 'files', { path, at: index }),
    restoreButton('Restore', path, 'directory', index, time(ms)),
  );
  return make('li', { class: 'card snapshot' }, bar);
}

/** @returns {Promise<View>} */
export async function timelineView() {
  const [path, node, news] = [here().text('path'), here().text('host'), newsNotice()];
  const [list, end, marks] = [make('ul', { class: 'timeline stack' }), make('div', { tabindex: -1 }), await snapshots()];
  /** @type {Group[]} */
  const groups = [];
  /** @type {?string} */
  let after = null;

  /** Loads the first page, or further ones until the last group is complete. */
  async function load() {
    const known = groups.length;
    do {
      const page = await changes(path, { node, after });
      page.changes.forEach((change) => addChange(groups, change, marks));
      after = page.next;
    } while (after && groups.length === known && list.isConnected);
    const reach = (after && groups.at(-1)?.oldest.index) || 0;
    const items = [
      ...marks.filter((it) => it.index >= reach).map((it) => ({ index: it.index, item: snapshotItem(it, path) })),
      ...groups.map((it) => ({ index: it.newest.index, item: groupItem(it, path, after && it === groups.at(-1) && button('Load the rest', more)) })),
    ];
    fill(list, ...items.sort((one, other) => other.index - one.index).map((it) => it.item));
    if (items.length === 0) fill(end, notice('No changes are recorded.'));
    else fill(end, after ? button('Load older changes', more) : note('The history begins here.'));
  }

  async function more() {
    list.inert = true;
    fill(end, note('Loading…'));
    end.focus();
    await load().catch((error) => fill(end, failure(error)));
    list.inert = false;
  }

  await load();
  /** @type {[string, string][]} */
  const hosts = folder().status.nodes.map((it) => [it.node_id, it.node_id]);
  const filter = select('Host', [['', 'All hosts'], ...hosts], node, (host) => go('timeline', { path, host }));
  const bar = titleBar(make('h1', {}, path ? `Timeline of ${path}` : 'Timeline'), filter, snapshotButton());
  return { parts: [bar, news.element, list, end], update: news.update };
}
