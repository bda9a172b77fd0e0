// The problems of a folder: a line for each with its action, which opens to the whole message.

import { link } from '../address.js';
import { folder } from '../api.js';
import { make, refill, withCode, withCommands } from '../dom.js';
import { capitalized, harmless } from '../text.js';

/** What is wrong, in a few words. A daemon up to 0.4.0 has only the whole message. @param {Problem} problem */
export const problemSummary = ({ summary, text }) => summary || capitalized(text.split(/: |\. /)[0].replaceAll('`', ''));

/** @param {Problem} problem @returns {Child[]} */
function actionParts({ hold, action, command }) {
  if (hold && folder().rights !== 'none') return [link('Review the files and decide', 'decisions')];
  return [action, command && ': ', command && make('code', {}, command)];
}

/** The element of one problem, and the function that fills it. */
function problemItem() {
  const [line, body] = [make('summary'), make('div', { class: 'stack' })];
  // A click on the command only selects it.
  line.addEventListener('click', (event) => event.target instanceof Element && event.target.matches('code') && event.preventDefault());
  /** @param {Problem} problem */
  function update(problem) {
    const { node_id: host, text, detail } = problem;
    refill(line, make('b', {}, host), ' ', make('span', {}, problemSummary(problem)), ' ', make('span', { class: 'action' }, ...actionParts(problem)));
    refill(body, make('p', {}, ...withCode(text)), detail && make('p', { class: 'mono' }, ...withCommands(harmless(detail))));
  }
  return { element: make('li', {}, make('details', {}, line, body)), update };
}

/** The list. A problem keeps its element, so it stays open while its message or the other problems change. */
export function problemList() {
  const element = make('ul', { id: 'reasons', class: 'reasons' });
  /** @type {Map<string, ReturnType<typeof problemItem>>} */
  let items = new Map();
  /** @param {Problem[]} problems */
  function update(problems) {
    const former = items;
    items = new Map();
    for (const problem of problems) {
      const { kind, node_id: host, is_mirror: isMirror, hook, hold, directory } = problem;
      let key = JSON.stringify([kind, host, isMirror, hook, hold, directory]);
      while (items.has(key)) key += '+';
      const item = former.get(key) ?? problemItem();
      item.update(problem);
      items.set(key, item);
    }
    for (const [key, item] of former) {
      if (!items.has(key)) item.element.remove();
    }
    // An element that is moved loses the focus.
    for (const [at, item] of [...items.values()].entries()) {
      if (element.children[at] !== item.element) element.insertBefore(item.element, element.children.item(at));
    }
  }
  return { element, update };
}
