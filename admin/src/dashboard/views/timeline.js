// Who changed what and when, with the snapshots in between.

import { openAction, restoreButton, snapshotButton } from '../actions.js';
import { go, here, link, reopen } from '../address.js';
import { changes, folder, snapshots } from '../api.js';
import { badge, button, disclosure, failure, fill, make, note, notice, refill, select, titleBar } from '../dom.js';
import { ChangeGroups, REPEATS_MAX, isBusy } from '../groups.js';
import { changeWords, counted, number, pathText, sum, time, timeBeside } from '../text.js';
import { label, serviceLink, usesCuts } from './services.js';

/** How many rows of a group are shown at once, and how many on request. */
const SHOWN_MAX = 5;
const LISTED_MAX = 200;
/** One load reads so many changes that are no repeats, and to complete a group as many as an undo can cover. */
const DISTINCT_ENOUGH = 300;
const DISTINCT_MAX = 100_000;

/** @typedef {import('../groups.js').Group} Group */
/** @typedef {import('../groups.js').Span} Span */
/** @typedef {ReturnType<ChangeGroups['counts']>} Counts */

/** How often a file changed, if that was more than once. @param {Span} span */
export const versionWords = ({ count, oldest, newest }) => count > 1 && `${number(count)} versions since ${timeBeside(oldest.wall_ms, newest.wall_ms)}`;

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

/**
 * The directories of the services that wrote while a group's other changes were made. An undo would fail for them: it
 * takes back such a directory only as a whole, and only while its service is stopped.
 * @param {Group} group @param {ChangeGroups} history
 */
function servicesBeside(group, history) {
  const [shown, selected] = [[...group.rows.values()].map((it) => it.newest.path), history.pathsDuring(group)];
  const services = (folder().status.writers ?? []).flatMap(({ service, is_running: isRunning }) =>
    (service ? { directory: service.directory, isRunning, has: (/** @type {string} */ path) => `${path}/`.startsWith(`${service.directory}/`) } : []));
  const showsOthers = shown.some((path) => !services.some((it) => it.has(path)));
  return services.filter((it) => selected.some(it.has) && (!shown.some(it.has) || (it.isRunning && showsOthers))).map((it) => it.directory);
}

/** @param {Group} group @param {ChangeGroups} history @param {string} path */
function offerUndo(group, history, path) {
  const { newest, oldest, count, rows } = group;
  const hasEarlier = sum([...rows.values()].map((it) => it.count)) > count;
  const limit = hasEarlier ? ' To go back to an earlier version of a busy file, open that file.' : '';
  const [start, end] = [time(oldest.wall_ms), time(newest.wall_ms)];
  const when = start === end ? `on ${end}` : `from ${start} to ${end}`;
  openAction({
    title: `Undo ${counted(count, 'change')} by ${newest.node_id}`,
    text: `This takes back what ${newest.node_id} changed ${when}. It applies to all hosts, and leaves later work alone.${limit}`,
    verb: 'Undo',
    fields: { action: 'undo', path, node: newest.node_id, since: oldest.index - 1, until: newest.index },
    excluded: servicesBeside(group, history),
  });
}

/** @param {Span} row */
function line(row) {
  const versions = versionWords(row);
  const name = make('span', { class: 'row' }, changeLink(row.newest), versions && make('span', { class: 'sub' }, versions));
  return make('li', {}, badge(...changeWords(row.newest)), name);
}

/** @param {Span[]} rows */
const lines = (rows) => make('ul', { class: 'lines' }, ...rows.map(line));

/** @param {Group} group @param {ChangeGroups} history @param {string} path @param {Child} loadRest A button, if the start of the group is not loaded yet. */
function groupItem(group, history, path, loadRest) {
  const { newest, oldest } = group;
  const rows = [...group.rows.values()].sort((one, other) => Number(isBusy(one)) - Number(isBusy(other)));
  const count = rows.length;
  const title = `${newest.node_id} ${newest.job ? 'restored' : 'changed'} ${loadRest ? 'at least ' : ''}${counted(count, 'item')}`;
  const indices = make('span', { class: 'detail' }, ` · index ${oldest.index} to ${newest.index}`);
  const controls = loadRest ? [loadRest] : [
    link('Differences', 'compare', { path, since: oldest.index - 1, at: newest.index }),
    link('Files before', 'files', { path, at: oldest.index - 1 }),
    folder().rights === 'full' && button('Undo', () => offerUndo(group, history, path)),
  ];
  const rest = () => make('div', {}, lines(rows.slice(SHOWN_MAX, LISTED_MAX)), count > LISTED_MAX && note(`and ${number(count - LISTED_MAX)} more`));
  return make(
    'li',
    { class: 'card' },
    titleBar(make('div', {}, make('h2', {}, title), note(time(newest.wall_ms), indices)), ...controls),
    lines(rows.slice(0, SHOWN_MAX)),
    count > SHOWN_MAX && disclosure([`${number(count - SHOWN_MAX)} more`], rest, false),
  );
}

/**
 * Takes the cuts of a service out of the groups, and returns one item for them: its files belong together, so none of their
 * changes can be undone by itself. Its restores stay.
 * @param {Writer} writer @param {Group[]} groups
 */
function takeCuts(writer, groups) {
  const directory = writer.service?.directory;
  /** @type {Span[]} */
  const taken = [];
  for (const { rows } of groups) {
    for (const [key, span] of rows) {
      const isInside = directory === '' || `${span.newest.path}/`.startsWith(`${directory}/`);
      if (isInside && !span.newest.job && rows.delete(key)) taken.push(span);
    }
  }
  if (taken.length === 0) return [];
  const { index, wall_ms: ms } = taken.map((it) => it.newest).reduce((one, other) => (other.index > one.index ? other : one));
  const since = taken.reduce((earliest, it) => Math.min(earliest, it.oldest.wall_ms), ms);
  const title = make('h2', {}, `Service ${label(writer)} changed ${counted(new Set(taken.map((it) => it.newest.path)).size, 'item')}`);
  const bar = titleBar(make('div', {}, title, note(`${time(ms)}, in cuts since ${timeBeside(since, ms)}`)), serviceLink(writer, 'Turns and moments to restore'));
  return [{ index, item: make('li', { class: 'card' }, bar) }];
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

/**
 * Whether a load has read enough. Each but the first also completes the group at which the one before it ended.
 * @param {Counts} before @param {Counts} now
 */
function isEnough(before, now) {
  const wanted = before.distinct === 0 || now.breaks > before.breaks ? DISTINCT_ENOUGH : DISTINCT_MAX;
  return now.distinct - before.distinct >= wanted || now.repeats - before.repeats >= REPEATS_MAX;
}

/** @returns {Promise<View>} */
export async function timelineView() {
  const [path, node, news] = [here().text('path'), here().text('host'), newsNotice()];
  const [list, end, marks] = [make('ul', { class: 'timeline stack' }), make('div', { tabindex: -1 }), await snapshots()];
  const busy = here().text('busy');
  const history = new ChangeGroups(marks, { foldsBusyFiles: busy !== 'each' });
  /** @type {?string} */
  let after = null;
  let oldestIndex = 0;

  async function load() {
    const [before, opened] = [history.counts(), location.hash];
    do {
      const page = await changes(path, { node, after });
      page.changes.forEach((change) => history.add(change));
      [after, oldestIndex] = [page.next, page.changes.at(-1)?.index ?? oldestIndex];
    } while (after && !isEnough(before, history.counts()) && location.hash === opened);
    const groups = history.groups({ hasOlder: after !== null });
    /** @param {Group} group */
    const loadRest = (group) => after && group === groups.at(-1) && history.mayGrow(group) && button('Load the rest', more);
    const items = [
      ...(folder().status.writers ?? []).filter(usesCuts).flatMap((it) => takeCuts(it, groups)),
      ...marks.filter((it) => !after || it.index >= oldestIndex).map((it) => ({ index: it.index, item: snapshotItem(it, path) })),
      ...groups.filter((it) => it.rows.size > 0).map((it) => ({ index: it.newest.index, item: groupItem(it, history, path, loadRest(it)) })),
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
  const filter = select('Host', [['', 'All hosts'], ...hosts], node, (host) => go('timeline', { path, host, busy }));
  const folding = select('Repeats', [['', 'In one row'], ['each', 'In each group']], busy, (value) => go('timeline', { path, host: node, busy: value }));
  const bar = titleBar(make('h1', {}, path ? `Timeline of ${path}` : 'Timeline'), filter, folding, snapshotButton());
  return { parts: [bar, news.element, list, end], update: news.update };
}
