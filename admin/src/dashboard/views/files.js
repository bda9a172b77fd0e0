// A directory as it is or was, one page at a time, and the search by name below it.

import { restoreButton } from '../actions.js';
import { address, breadcrumbs, go, here, link } from '../address.js';
import { get, moment, query, snapshots } from '../api.js';
import { downloadLink } from '../diff.js';
import { draw, failure, fill, form, later, make, note, notice, row, select, table, titleBar } from '../dom.js';
import { bytes, counted, pathText, time, word } from '../text.js';
import { newsNotice } from './timeline.js';

/** A search stops at the first page that brings it to this many matches. */
const MATCHES_ENOUGH = 200;
const ICONS = { directory: 'M1.5 3h4.5l1.5 2h7v8h-13z', file: 'M3.5 1.5h6l3 3v10h-9z', symlink: 'M3 13V7h10 M10 4l3 3-3 3' };

/** @typedef {{path: string, at: ?number, name: string}} Place `name` is the text that is searched for. */

/** @param {Place} place @param {Moment} then @param {Moment} now @param {Snapshot[]} marks */
function momentPicker(place, then, now, marks) {
  /** @param {string | number} at */
  const show = (at) => go('files', { ...place, at });
  const [problem, when] = [make('div', { class: 'stack' }), then.wall_ms ? `on ${time(then.wall_ms)}` : 'at the beginning'];
  const slider = make('input', {
    id: 'moment', type: 'range', min: now.exact_since, max: now.index, value: then.index, list: 'marks',
    'aria-label': 'Moment in the history', 'aria-valuetext': when,
  });
  slider.addEventListener('change', () => show(slider.value === slider.max ? '' : slider.value));
  const clock = make('input', { id: 'clock', type: 'datetime-local', required: true });
  const findTime = () => query(`MOMENT time ${Math.max(0, Date.parse(clock.value))}`).then((it) => show(it.index), (error) => fill(problem, failure(error)));
  /** @type {[number, string][]} */
  const names = marks.map((it) => [it.index, it.name]);
  const bar = titleBar(
    row(make('h2', {}, place.at === null ? 'As it is now' : `As it was ${when}`), place.at !== null && link('Back to now', 'files', { ...place, at: null })),
    names.length > 0 && select('Snapshot', [['', 'None'], ...names], place.at ?? '', show),
    form(findTime, make('label', {}, 'Time', clock), make('button', {}, 'Go')),
  );
  const ticks = make('datalist', { id: 'marks' }, ...marks.map((it) => make('option', { value: it.index })));
  const scale = make('div', { class: 'scale' }, note('Oldest'), slider, note('Now'), ticks);
  return make('section', { class: 'card', 'data-tone': place.at !== null && 'warn' }, bar, scale, problem);
}

/** @param {Place} place @param {number} index @param {string} after @returns {Promise<TreePage>} */
async function loadPage({ path, name }, index, after) {
  const [opened, entries] = [location.hash, /** @type {TreePage['entries']} */ ([])];
  do {
    /** @type {TreePage} */
    const page = await (name ? get('search', { path, index, name, after }) : query(`TREE ${word(path)} ${index} entries`, after && `after ${word(after)}`, 'trees'));
    entries.push(...page.entries);
    after = pathText(page.next ?? '');
  } while (after && entries.length < (name ? MATCHES_ENOUGH : 1) && location.hash === opened);
  return { entries, next: after };
}

/** @param {Place} place @param {Moment} then @param {string} path @param {Entry} entry */
function entryRow({ path: top, at }, then, path, entry) {
  const icon = draw('svg', { class: `icon ${entry.kind}`, viewBox: '0 0 16 16', role: 'img', 'aria-label': entry.kind }, draw('path', { d: ICONS[entry.kind] }));
  const href = address(entry.kind === 'directory' ? 'files' : 'file', { path, at });
  return [
    make('a', { href }, icon, path.slice(top ? top.length + 1 : 0), entry.target && ` → ${pathText(entry.target)}`),
    bytes(entry.size),
    time(entry.mtime && entry.mtime * 1000),
    entry.node_id,
    row(downloadLink(path, entry), at !== null && restoreButton('Restore', path, entry.kind, at, time(then.wall_ms))),
  ];
}

/** @param {Place} place @param {Moment} then @param {string} after */
async function listing(place, then, after) {
  const { entries, next } = await loadPage(place, then.index, after);
  if (entries.length === 0 && !after) return [notice(place.name ? 'No name contains this text.' : 'This directory is empty.')];
  const isWhole = !after && !next;
  if (isWhole) entries.sort((one, other) => Number(other.entry.kind === 'directory') - Number(one.entry.kind === 'directory'));
  const rows = entries.map((it) => entryRow(place, then, pathText(it.path), it.entry));
  const pager = () => titleBar(
    note(counted(rows.length, 'item'), !isWhole && ' on this page'),
    after && link('First page', 'files', place),
    next && link('Next page', 'files', { ...place, after: next }),
  );
  return [!isWhole && pager(), table({ Name: 'name', Size: 'figure', Modified: '', By: '', Actions: 'controls' }, rows), pager()];
}

/** @returns {Promise<View>} */
export async function filesView() {
  const { text, index } = here();
  const place = { path: text('path'), at: index('at'), name: text('name') };
  const [{ path, at }, news] = [place, newsNotice()];
  const [then, now, marks] = await Promise.all([moment(at), moment(null), snapshots()]);
  const search = make('input', { id: 'search', type: 'search', value: place.name, placeholder: 'Search by name', 'aria-label': 'Search by name' });
  const bar = titleBar(
    breadcrumbs(path, at),
    at === null ? link('Timeline of this directory', 'timeline', { path }) : link('Compare with now', 'compare', { path, since: at }),
    at !== null && restoreButton('Restore this directory', path, 'directory', at, time(then.wall_ms)),
    form(() => go('files', { ...place, name: search.value }), search, make('button', {}, 'Search')),
  );
  const parts = [momentPicker(place, then, now, marks), bar, at === null && news.element, later(listing(place, then, text('after')))];
  return { parts, update: news.update };
}
