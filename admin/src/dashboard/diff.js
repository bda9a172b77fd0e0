// The contents of files: their differences as lines of text, and links that download them.

import { get, url } from './api.js';
import { later, make, note } from './dom.js';
import { baseName, counted, harmless, pathText } from './text.js';

/** The most lines of one diff that are shown. */
const LINES_MAX = 2000;

/** @param {?Content} content */
const contentId = (content) => (content?.sha256 || content?.tree ? `${content.sha256 ?? content.tree}-${content.size}` : null);

/** @param {string} path @param {?Content} content */
export function downloadLink(path, content) {
  const id = contentId(content);
  return id && make('a', { href: url('download', { content: id }), download: baseName(path) }, 'Download');
}

/** @param {string[]} lines The lines of a unified diff. */
function numbered(lines) {
  let [before, after] = [0, 0];
  return lines.map((line, at) => {
    const hunk = /^@@ -(\d+),\d+ \+(\d+)/.exec(line);
    if (hunk) {
      [before, after] = [Number(hunk[1]), Number(hunk[2])];
      return at > 0 && make('div', { class: 'gap' }, '⋯');
    }
    const [sign, text] = [line[0], harmless(line.slice(1).replace(/\r$/, '␍'))];
    if (sign === '\\') return make('div', { class: 'gap' }, text);
    const cells = [sign === '+' ? '' : before++, sign === '-' ? '' : after++, sign, text];
    return make('div', { 'data-sign': sign }, ...cells.map((cell) => make('span', {}, String(cell))));
  });
}

/** @param {?Content} before @param {?Content} after */
async function load(before, after) {
  const links = [
    before?.target && note(`Before: a symlink to ${pathText(before.target)}`),
    after?.target && note(`After: a symlink to ${pathText(after.target)}`),
  ];
  /** @type {{hunks?: string, unshown?: 'large' | 'binary'}} */
  const { hunks, unshown } = await get('diff', { old: contentId(before), new: contentId(after) });
  if (unshown) return [note(`This file is ${unshown === 'large' ? 'too large to compare here' : 'not text'}. Download it to see its content.`)];
  if (!hunks) return links.some(Boolean) ? links : [note('No line differs.')];
  const lines = hunks.split('\n').slice(0, -1);
  return [
    ...links,
    make('div', { class: 'diff mono', tabindex: 0, role: 'region', 'aria-label': 'Differences' }, ...numbered(lines.slice(0, LINES_MAX))),
    lines.length > LINES_MAX && note(`And ${counted(lines.length - LINES_MAX, 'more line')}. Download the versions to see everything.`),
  ];
}

/** @param {?Content} before @param {?Content} after */
export const diff = (before, after) => later(load(before, after));
