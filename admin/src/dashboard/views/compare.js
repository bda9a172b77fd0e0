// The differences of a directory between two moments.

import { restoreButton } from '../actions.js';
import { breadcrumbs, here, link } from '../address.js';
import { folderWord, get, moment } from '../api.js';
import { diff } from '../diff.js';
import { badge, disclosure, later, make, note, notice, titleBar } from '../dom.js';
import { changeWords, number, pathText, time } from '../text.js';

/** The diffs of so many files are loaded at once, and the others when they are opened. */
const OPEN_MAX = 5;

/** @param {Difference} change @param {number} place */
function card(change, place) {
  const [{ before, after, from }, path] = [change, pathText(change.path)];
  const isDirectory = [before, after].every((side) => !side || side.kind === 'directory');
  const summary = [badge(...changeWords(change)), ' ', make('b', {}, from && `${pathText(from)} → `, path, isDirectory && '/')];
  const body = () => make('div', { class: 'stack' }, diff(before, after), note(link('All versions', 'file', { path })));
  return make('div', { class: 'card' }, isDirectory ? make('p', {}, ...summary) : disclosure(summary, body, place < OPEN_MAX));
}

/** @param {Shortlist<Difference>} list @param {Moment} from @param {Moment} to */
function cards({ first, count }, from, to) {
  if (count === 0) return [notice('Nothing differs between these two moments.')];
  const command = make('code', {}, `pickbox diff ${folderWord()} --at @${from.index} --to-at @${to.index}`);
  return [...first.map(card), count > first.length && notice(`And ${number(count - first.length)} more. To see them, compare a subdirectory or run `, command, '.')];
}

/** @returns {Promise<View>} */
export async function compareView() {
  const { text, index } = here();
  const [path, at] = [text('path'), index('at')];
  const [from, to] = await Promise.all([moment(index('since')), moment(at)]);
  const range = note(
    'Differences from ', link(time(from.wall_ms) || 'the beginning', 'files', { path, at: from.index }),
    ' to ', link(at === null ? 'now' : time(to.wall_ms), 'files', { path, at }),
  );
  const restore = at === null && restoreButton('Restore the earlier state', path, 'directory', from.index, time(from.wall_ms));
  const list = later(get('compare', { path, since: from.index, until: to.index }).then((found) => cards(found, from, to)));
  return { parts: [titleBar(make('div', {}, breadcrumbs(path, at), range), restore), list] };
}
