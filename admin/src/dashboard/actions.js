// The dialog of an action: what it will change and the equivalent command, then its result.

import { reopen } from './address.js';
import { folder, post } from './api.js';
import { badge, button, commandBox, failure, fill, make, note, notice, row, withCommands } from './dom.js';
import { counted, folderPath, heldWords, number, pathText } from './text.js';

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {string} text What it does.
 * @property {string} verb The label of the button that confirms it.
 * @property {Fields} fields
 * @property {{name: string, label: string, value: string | boolean}[]} [inputs] Further fields, which the user sets.
 * @property {string[]} [excluded] If the user can untick paths: those that are unticked at first.
 */

/** The words of `--dry-run` for the page. @type {Record<string, [string, string?]>} */
const PLANNED = {
  make: ['bring back', 'ok'],
  write: ['bring back', 'ok'],
  replace: ['replace', 'warn'],
  attributes: ['attributes'],
  rename: ['rename'],
  remove: ['delete', 'bad'],
};

/**
 * The paths that the user has unticked.
 * @typedef {{paths: Set<string>, onChange: () => void}} Exclusions
 */

/** A box that leaves a path out while it is not ticked. @param {string} path @param {Exclusions} exclusions */
function tick(path, { paths, onChange }) {
  const box = make('input', { type: 'checkbox', checked: !paths.has(path), 'aria-label': `Include ${pathText(path)}` });
  box.addEventListener('input', () => {
    if (box.checked) paths.delete(path);
    else paths.add(path);
    onChange();
  });
  return box;
}

/**
 * The unticked paths, and the directories that have several of the planned ones, which one box leaves out together.
 * @param {PlannedPath[]} planned @param {Exclusions} exclusions @returns {Child[]}
 */
function choices(planned, exclusions) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { path } of planned) {
    for (const { index } of path.matchAll(/\//g)) counts.set(path.slice(0, index), (counts.get(path.slice(0, index)) ?? 0) + 1);
  }
  const directories = [...counts].filter(([, count]) => count > 1 && count < planned.length);
  /** @param {string} path @param {string} words */
  const line = (path, words) => make('li', {}, tick(path, exclusions), make('span', { class: 'name' }, pathText(path)), note(words));
  const items = [
    ...[...exclusions.paths].map((path) => line(path, 'stays as it is')),
    ...directories.map(([path, count]) => line(path, `all ${number(count)} items in this directory`)),
  ];
  return items.length === 0 ? [] : [make('h3', {}, 'Untick what should stay as it is'), make('ul', { class: 'lines plan', tabindex: 0 }, ...items)];
}

/** @param {Shortlist<PlannedPath>} list @param {string} fate @param {Exclusions} [exclusions] */
function plannedPaths({ first, count }, fate, exclusions) {
  const items = first.map(({ path, what, why, from }) => {
    const [words, tone] = why ? ['keep'] : PLANNED[what ?? 'write'];
    const name = make('span', { class: 'name' }, from && `${pathText(from)} → `, pathText(path));
    return make('li', {}, exclusions && tick(path, exclusions), badge(words, tone), name, why && note(why));
  });
  if (count > first.length) items.push(make('li', {}, note(`and ${number(count - first.length)} more`)));
  return count === 0 ? [] : [make('h3', {}, `${counted(count, 'item')} ${fate}`), make('ul', { class: 'lines plan', tabindex: 0 }, ...items)];
}

/** @param {Preview} preview */
const changesNothing = ({ effect: { paths } }) => paths?.back.count === 0 && paths.removed.count === 0;

/** @param {Preview} preview @param {Exclusions} [exclusions] @returns {Child[]} */
function previewParts(preview, exclusions) {
  const { paths, hold, note: warning } = preview.effect;
  const lists = paths && [
    plannedPaths(paths.back, 'will be restored', exclusions),
    plannedPaths(paths.removed, 'will be deleted', exclusions),
    exclusions ? choices([...paths.back.first, ...paths.removed.first], exclusions) : [],
    plannedPaths(paths.left, 'will be left alone'),
  ];
  return [
    changesNothing(preview) && notice('There is nothing to change.'),
    ...(lists?.flat() ?? []),
    hold && notice(`This affects ${heldWords(hold)}`, hold.paths.length > 0 && `, including ${hold.paths.join(', ')}`, '.'),
    warning && notice(...withCommands(warning)),
    make('h3', {}, 'The same on the command line'),
    commandBox(preview.command),
  ];
}

/** @param {NonNullable<Action['inputs']>[0]} input @param {(value: string | boolean) => void} onChange */
function inputOf({ name, label, value }, onChange) {
  const isSwitch = typeof value === 'boolean';
  const input = make('input', isSwitch ? { name, type: 'checkbox', checked: value } : { name, value, autocomplete: 'off' });
  input.addEventListener('input', () => onChange(isSwitch ? input.checked : input.value));
  return make('label', {}, ...(isSwitch ? [input, label] : [label, input]));
}

/** @param {Action} action */
export function openAction({ title, text, verb, fields: fixed, inputs = [], excluded }) {
  const { daemon, status } = folder();
  /** @type {Fields} */
  const fields = { ...fixed, ...Object.fromEntries(inputs.map((it) => [it.name, it.value])), daemon, cluster: status.cluster_id };
  const controls = inputs.map((input) => inputOf(input, (value) => {
    fields[input.name] = value;
    showPreview();
  }));
  const question = make('fieldset', { class: 'stack' }, make('p', {}, text), ...controls);
  const body = make('div', { class: 'stack', 'aria-live': 'polite' }, note('Checking what this would change…'));
  const close = button('Cancel', () => dialog.close(), { autofocus: inputs.length === 0 });
  const confirm = button(verb, carryOut, { class: 'primary', id: 'confirm' });
  const head = make('div', {}, make('h2', { id: 'action-title' }, title), note(`${folderPath(status)} on ${status.node_id}`));
  const dialog = make('dialog', { 'aria-labelledby': 'action-title' }, head, question, body, row(close, confirm));
  let [plan, latest] = ['', 0];
  /** @type {Exclusions | undefined} */
  const exclusions = excluded ? { paths: new Set(excluded), onChange: () => showPreview() } : undefined;
  const allFields = () => ({ ...fields, ...Object.fromEntries([...(exclusions?.paths ?? [])].map((path, at) => [`exclude${at}`, pathText(path)])) });

  /** @param {Child} [warning] */
  async function showPreview(warning) {
    const turn = ++latest;
    confirm.disabled = true;
    try {
      /** @type {Preview} */
      const preview = await post('preview', allFields());
      if (turn !== latest) return;
      plan = preview.plan;
      confirm.disabled = changesNothing(preview);
      fill(body, warning, ...previewParts(preview, exclusions));
    } catch (error) {
      if (turn === latest) fill(body, failure(error), ...(exclusions ? choices([], exclusions) : []));
    }
  }

  async function carryOut() {
    confirm.disabled = question.disabled = true;
    fill(close, 'Close');
    fill(body, note('Working… This continues if you close the page.'));
    close.focus();
    const result = await post('act', { ...allFields(), plan }).catch((error) => ({ error }));
    // The result must be seen, even if the dialog was closed meanwhile.
    if (!dialog.open) show();
    if (result.error?.cause === 409) {
      question.disabled = false;
      return showPreview(failure(result.error));
    }
    confirm.remove();
    question.remove();
    dialog.addEventListener('close', reopen);
    const outcome = result.is_success ? notice('Done.') : failure('The action did not finish. The timeline shows whether files were changed.');
    fill(body, outcome, make('pre', { class: 'mono', id: 'result', tabindex: 0 }, result.output ?? result.error.message));
  }

  function show() {
    document.body.append(dialog);
    dialog.showModal();
  }

  dialog.addEventListener('close', () => dialog.remove());
  show();
  showPreview();
}

/** A button that opens the dialog, for users with full rights. @param {string} label @param {Action} action */
export const actionButton = (label, action) => folder().rights === 'full' && button(label, () => openAction(action));

/** @param {string} label @param {string} path @param {Content['kind']} kind @param {number} index @param {string} when */
export function restoreButton(label, path, kind, index, when) {
  return actionButton(label, {
    title: `Restore ${path || 'the whole folder'}`,
    text: `It returns to its state of ${when || `change ${index}`} on all hosts. The history keeps what this replaces, so you can undo it.`,
    verb: 'Restore',
    fields: { action: 'restore', path, index },
    inputs: kind === 'directory' ? [{ name: 'exact', label: 'Also delete the files that were added later', value: false }] : [],
  });
}

export function snapshotButton() {
  return actionButton('Take a snapshot', {
    title: 'Take a snapshot',
    text: 'A snapshot keeps the whole folder as it is now, so that you can return to it later. It changes no file.',
    verb: 'Take the snapshot',
    fields: { action: 'snapshot' },
    inputs: [{ name: 'name', label: 'Name', value: `manual-${new Date().toISOString().slice(0, 10)}` }],
  });
}
