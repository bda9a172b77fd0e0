// What waits for a person: held changes, and conflicts.

import { actionButton } from '../actions.js';
import { here, link } from '../address.js';
import { folderWord, query } from '../api.js';
import { diff, downloadLink } from '../diff.js';
import { badge, disclosure, make, note, notice, refill, row, titleBar } from '../dom.js';
import { bytes, heldWords, number, pathText, time, word } from '../text.js';
import { newsNotice } from './timeline.js';

/** The diffs of so many conflicts are loaded at once, and the others when they are opened. */
const OPEN_MAX = 5;

/** @param {string} label @param {string} hold */
const filesLink = (label, hold) => make('p', {}, link(label, 'held', { hold }));

/** @param {Host} node @param {Hold} hold */
function holdCard({ node_id: host, overwrites }, hold) {
  const overwritten = overwrites?.find((it) => it.id === hold.id);
  const isOfRules = hold.files === 1 && hold.directories === 0 && hold.paths.some((path) => /(^|\/)\.pickboxignore$/.test(path));
  const isOfRename = hold.files === 0 && hold.directories === 1 && hold.paths.length === 1;
  const [fate, verb] = isOfRules ? ['changed', 'Apply'] : isOfRename ? ['renamed', 'Rename'] : overwritten ? ['overwritten', 'Overwrite'] : ['deleted', 'Delete'];
  const bar = titleBar(
    make('div', {}, make('h3', {}, `${isOfRules ? 'Ignore rules' : heldWords(hold)} ${fate} on ${host}`), note(`${time(hold.since_ms)} · ${hold.id}`)),
    actionButton('Reject', {
      title: `Reject the changes of ${host}`,
      text: `The files are restored on ${host}, as the other hosts have them.`,
      verb: 'Restore the files',
      fields: { action: 'reject', hold: hold.id },
    }),
    actionButton('Approve', {
      title: `Approve the changes of ${host}`,
      text: isOfRules || isOfRename
        ? 'Many files are ignored after this change. They stay on each host, but are no longer replicated, and leave mirrors and copies.'
        : `The files are ${fate} on all other hosts too.`,
      verb: `${verb} on all hosts`,
      fields: { action: 'approve', hold: hold.id },
    }),
  );
  const paths = hold.paths.map((path) => make('li', {}, badge(fate, 'bad'), path));
  return make(
    'div',
    { class: 'card' },
    bar,
    make('ul', { class: 'lines' }, ...paths),
    (isOfRules || isOfRename) && filesLink('List the files that would be ignored', hold.id),
    hold.files > paths.length && filesLink(`List all ${number(hold.files)} files`, hold.id),
    typeof overwritten?.undo_since === 'number' &&
      note('Some files were replicated before the hold began. After you reject it, undo those in the ', link(`timeline of ${host}`, 'timeline', { host }), '.'),
  );
}

/** @param {Writer} writer @param {PinnedCut} pin */
function pinCard({ directory }, { id, files, since_ms: ms, lacks_room: lacksRoom }) {
  const bar = titleBar(
    make('div', {}, make('h3', {}, `${files} or more files ${lacksRoom ? 'overwritten' : 'deleted'} by the service in ${directory}`), note(`${time(ms)} · ${id}`)),
    actionButton('Approve', {
      title: `Approve the changes in ${directory}`,
      text: 'The cut before them is no longer pinned, so its files may leave the history.',
      verb: 'Release the cut',
      fields: { action: 'approve', hold: id },
    }),
  );
  const reject = make('code', {}, `pickbox reject ${id} --folder ${folderWord()}`);
  const advice = note('The changes are replicated. To return the whole directory to the cut before them, run ', reject,
    '. That discards everything that the service has written since.');
  return make('div', { class: 'card' }, bar, advice, filesLink('List all files', id));
}

/** @param {Conflict} conflict @param {number} place */
function conflictCard({ path: file, copy, winner, loser, wall_ms: ms }, place) {
  const [path, other] = [pathText(file), pathText(copy ?? file)];
  /** @param {string} label @param {string} take @param {string} text */
  const choice = (label, take, text) => copy && actionButton(label, {
    title: `Resolve the conflict of ${path}`,
    text,
    verb: label,
    // Nothing is done if either side has changed since it was shown.
    fields: { action: 'resolve', path: other, take, seen: winner && `${winner.index},${loser.index}` },
  });
  /** @param {Child} mark @param {?Version} version @param {Child} control */
  const side = (mark, version, control) => make(
    'div',
    { class: 'side stack' },
    row(mark, note(version ? `by ${version.node_id}, ${bytes(version.size) || version.kind}, ${time(version.mtime && version.mtime * 1000)}` : 'It was deleted.')),
    row(control, downloadLink(path, version)),
  );
  const ours = choice('Keep the file', 'ours', `${path} stays as it is. The copy by ${loser.node_id} is deleted on all hosts, and stays in the history.`);
  const theirs = choice('Use the copy', 'theirs', `The copy by ${loser.node_id} replaces ${path} on all hosts. The replaced version stays in the history.`);
  const both = choice('Keep both', 'both', `${path} and ${other} both stay, as ordinary files.`);
  return make(
    'div',
    { class: 'card' },
    titleBar(make('div', {}, make('h3', {}, link(path, 'file', { path })), note(time(ms))), both),
    make('div', { class: 'pair' }, side(badge('− The file', 'bad'), winner, ours), side(badge(copy ? '+ The conflict copy' : '+ In the history', 'ok'), loser, theirs)),
    disclosure(['Differences'], () => diff(winner, loser), place < OPEN_MAX),
  );
}

/** @param {string} title @param {string} text @param {Child[]} children */
const section = (title, text, ...children) => make('section', { class: 'stack' }, make('div', {}, make('h2', {}, title), note(text)), ...children);

/** @returns {Promise<View>} */
export async function decisionsView() {
  const [after, news, held] = [here().text('after'), newsNotice(), make('div', { id: 'held', class: 'stack' })];
  /** @type {{conflicts: Conflict[], next: ?string}} */
  const { conflicts, next } = await query('CONFLICTS', after && `after ${word(after)}`);
  const list = make('div', { id: 'conflicts', class: 'stack' }, ...conflicts.map(conflictCard), conflicts.length === 0 && notice('There are no conflicts.'));
  return {
    parts: [
      make('h1', {}, 'Decisions'),
      news.element,
      section('Held changes', 'When a host deletes or overwrites unusually many files, the other hosts keep them until you decide. When a service does, its changes are replicated, and the state before them is kept.', held),
      section('Conflicts', 'When two hosts change a file at the same time, both versions are kept until you choose.', list, next && link('Next page', 'decisions', { after: next })),
    ],
    update(status) {
      const cards = status.nodes.flatMap((node) => (node.holds ?? []).map((hold) => holdCard(node, hold)));
      cards.push(...(status.writers ?? []).flatMap((writer) => (writer.pinned_cuts ?? []).map((pin) => pinCard(writer, pin))));
      refill(held, ...cards, cards.length === 0 && notice('No changes are held.'));
      news.update(status);
    },
  };
}
