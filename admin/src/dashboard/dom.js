// Builds elements. Everything from the cluster is put in as text, never as markup.

import { capitalized } from './text.js';

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Replaces the children of an element, leaving out the absent ones.
 * @param {Element} element @param {Child[]} children
 */
export function fill(element, ...children) {
  element.replaceChildren(...children.flatMap((child) => child || []));
}

/** @template {Element} E @param {E} element @param {Fields} attributes @param {Child[]} children */
function equip(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, String(value));
  }
  fill(element, ...children);
  return element;
}

/** @template {keyof HTMLElementTagNameMap} T @param {T} tag @param {Fields} attributes @param {Child[]} children */
export const make = (tag, attributes = {}, ...children) => equip(document.createElement(tag), attributes, children);

/** @param {string} tag @param {Fields} attributes @param {Child[]} children */
export const draw = (tag, attributes, ...children) =>
  equip(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);

/**
 * Like `fill`, but keeps the children that are the same, and with them the focus and the selection.
 * @param {Element} element @param {Child[]} children
 */
export function refill(element, ...children) {
  const [old, wanted] = [element, make('div', {}, ...children)].map((parent) => [...parent.childNodes]);
  const focused = document.activeElement;
  if (old.length === wanted.length) old.forEach((node, at) => node.isEqualNode(wanted[at]) || node.replaceWith(wanted[at]));
  else fill(element, ...wanted);
  // A button is replaced when another appears beside it. Without the focus, its user's next key would be lost.
  if (focused && !focused.isConnected) {
    const successor = [...element.querySelectorAll('*')].find((it) => it.isEqualNode(focused));
    if (successor instanceof HTMLElement) successor.focus();
  }
}

/** @param {string} label @param {() => unknown} onClick @param {Fields} attributes */
export function button(label, onClick, attributes = {}) {
  const element = make('button', { type: 'button', ...attributes }, label);
  element.addEventListener('click', onClick);
  return element;
}

/** @param {() => unknown} onSubmit @param {Child[]} children */
export function form(onSubmit, ...children) {
  const element = make('form', { class: 'row' }, ...children);
  element.addEventListener('submit', (event) => {
    event.preventDefault();
    onSubmit();
  });
  return element;
}

/**
 * A labelled list of choices, each a value and its text.
 * @param {string} label @param {[string | number, string][]} choices @param {string | number} chosen
 * @param {(value: string) => unknown} onChange
 */
export function select(label, choices, chosen, onChange) {
  const options = choices.map(([value, text]) => make('option', { value, selected: value === chosen }, text));
  const element = make('select', { id: `choose-${label.toLowerCase()}` }, ...options);
  element.addEventListener('change', () => onChange(element.value));
  return make('label', {}, label, element);
}

/**
 * A table. On a phone each row becomes a block.
 * @param {Record<string, string>} columns The class of each column, by its heading.
 * @param {Child[][]} rows
 */
export function table(columns, rows) {
  const heads = Object.entries(columns);
  const body = rows.map((row) =>
    make('tr', {}, ...heads.map(([head, kind], at) => make('td', { class: kind, 'data-label': head }, row[at]))),
  );
  const top = make('tr', {}, ...heads.map(([head, kind]) => make('th', { scope: 'col', class: kind }, head)));
  return make('div', { class: 'table' }, make('table', {}, make('thead', {}, top), make('tbody', {}, ...body)));
}

/** A table with its heading, if it has rows. @param {string} title @param {Record<string, string>} columns @param {Child[][]} rows */
export const titledTable = (title, columns, rows) => (rows.length > 0 ? [make('h2', {}, title), table(columns, rows)] : []);

/** @param {Record<string, Child>} values @param {string} kind */
export function facts(values, kind) {
  const pairs = Object.entries(values).map(([name, value]) => make('div', {}, make('dt', {}, name), make('dd', {}, value)));
  return make('dl', { class: kind }, ...pairs);
}

/** @param {Child[]} children */
export const row = (...children) => make('div', { class: 'row' }, ...children);
/** A title at the left, and controls at the right. @param {Child} title @param {Child[]} controls */
export const titleBar = (title, ...controls) => make('div', { class: 'title-bar' }, title, row(...controls));
/** @param {Child[]} children */
export const note = (...children) => make('p', { class: 'sub' }, ...children);
/** @param {Child[]} children */
export const notice = (...children) => make('p', { class: 'notice' }, ...children);
/** @param {string} text @param {string} [tone] */
export const badge = (text, tone) => make('span', { class: 'badge', 'data-tone': tone }, text);

/** @param {string[]} parts Every second one is code. */
const codeBetween = (parts) => parts.map((part, at) => (at % 2 ? make('code', {}, part) : part));
/** A message of the daemon, with code in place of its backticks. @param {string} text */
export const withCode = (text) => codeBetween(text.split(/`([^`]+)`/));
/** The same for a message that may name files, whose backticks must stay. @param {string} text */
export const withCommands = (text) => codeBetween(text.split(/`((?:pickbox|ssh|systemctl) [^`]+)`/));

/** A command with a button that copies it. @param {string} command */
export function commandBox(command) {
  const code = make('code', {}, command);
  const copy = button('Copy', async () => {
    getSelection()?.selectAllChildren(code);
    fill(copy, await navigator.clipboard.writeText(command).then(() => 'Copied', () => 'Selected'));
  });
  return make('div', { class: 'command' }, code, copy);
}

/** @param {unknown} error */
export function failure(error) {
  const text = error instanceof Error ? error.message : String(error);
  return make('p', { class: 'notice', 'data-tone': 'bad', role: 'alert' }, ...withCommands(capitalized(text)));
}

/** An element that gets its children when they have loaded. @param {Promise<Child[]>} children */
export function later(children) {
  const element = make('div', { class: 'stack', 'aria-busy': true }, note('Loading…'));
  children.catch((error) => [failure(error)]).then((loaded) => {
    fill(element, ...loaded);
    element.removeAttribute('aria-busy');
  });
  return element;
}

/** A part that is built when it is first opened. @param {Child[]} summary @param {() => Child} build @param {boolean} isOpen */
export function disclosure(summary, build, isOpen) {
  const element = make('details', { open: isOpen }, make('summary', {}, ...summary), isOpen && build());
  if (!isOpen) element.addEventListener('toggle', () => element.append(build() || ''), { once: true });
  return element;
}
