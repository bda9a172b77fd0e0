// One service: how it is, where it has run, and the moments to which it can return.

import { restoreButton } from '../actions.js';
import { here, link } from '../address.js';
import { folder, get, query } from '../api.js';
import { badge, facts, make, note, notice, refill, row, titleBar, titledTable, withCode } from '../dom.js';
import { counted, duration, harmless, pathText, time } from '../text.js';
import { briefOf, current, cutWords, doubtAbout, endBadge, label, maintenanceWords, moveButtons, serviceState, standbyWords, unknownBadge, usesCuts } from './services.js';

/** The list of moments begins with so many. */
const MOMENTS_MAX = 200;

/** @param {Writer} writer @param {ServiceStory['service']} service @param {UnknownService | undefined} doubt */
function figures(writer, { conditions }, doubt) {
  const { addresses = [], has_check: hasCheck = false, ailment = null } = conditions[writer.writer] ?? {};
  const hasStarted = writer.state === 'running';
  const brief = briefOf(writer);
  const maintenance = brief && maintenanceWords(brief);
  let check = badge('none');
  if (doubt && hasCheck) check = unknownBadge();
  else if (ailment?.is_failure) check = badge('failing', 'bad');
  else if (hasCheck && brief?.availability === 'down-for-maintenance') check = badge('excused', 'warn');
  else if (hasCheck) check = hasStarted ? current(badge('passes', 'ok'), 'state') : badge('not passed yet');
  const values = {
    [writer.is_running ? 'Runs on' : 'Last ran on']: writer.writer,
    Standby: standbyWords(writer),
    Address: addresses.join(', ') || 'none',
    Check: check,
    Cuts: cutWords({ ...writer, unsent_ms: null }),
    Lag: writer.is_running && typeof writer.unsent_ms === 'number' ? `${(writer.unsent_ms / 1000).toFixed(1)} s` : '–',
  };
  const unknown = doubt && make('p', { class: 'notice', 'data-tone': 'bad' }, `This service may be down. Its state is unknown, because ${doubt.text}.`);
  return make('div', { class: 'card stack' }, unknown, maintenance && notice(maintenance), facts(values, 'figures'), ailment && notice(...withCode(`On ${writer.writer}, ${harmless(ailment.text)}.`)));
}

/** @param {Takeover} takeover */
function lossWords({ from, to, cut_ms: ms }) {
  if (from.is_sent) return 'No writes are missing.';
  const survived = ms ? `the cut of ${time(ms)}` : `what ${from.node} had sent`;
  return `${to.node} went on from ${survived}. ${from.node} sets any later writes aside when it is back.`;
}

/** @param {Takeover[]} takeovers */
function takeoverTable(takeovers) {
  const rows = takeovers.map((it) => [`${it.from.node} → ${it.to.node}`, time(it.to.began_ms), harmless(it.cause), lossWords(it)]);
  return titledTable('Takeovers', { Hosts: '', Time: 'figure', Cause: 'long', Data: 'long' }, rows.reverse());
}

/** @param {Turn[]} turns @param {UnknownService | undefined} doubt */
function turnTable(turns, doubt) {
  const open = () => (doubt ? unknownBadge() : current(badge('running', 'ok'), 'state'));
  const rows = turns.map(({ node, began_ms: began, ended_ms: ended, end, crashes }) => [
    node,
    time(began),
    ended ? duration(ended - began) : '–',
    row(end ? endBadge(end) : open(), crashes > 0 && badge(counted(crashes, 'crash', 'crashes'), 'warn')),
  ]);
  return titledTable('Turns', { Host: 'name', Began: 'figure', Lasted: 'labelled', End: '' }, rows.reverse());
}

/** The snapshots and kept cuts since the service had its directory. @param {Writer} writer */
async function momentTable(writer) {
  const path = pathText(writer.service?.directory ?? '');
  /** @type {{snapshots: Snapshot[], cuts?: {index: number, changed_ms: number}[]}} */
  const { snapshots, cuts = [] } = await query('SNAPSHOT LIST').catch(() => ({ snapshots: [] }));
  const first = writer.service?.cut_runs.at(0)?.first ?? 0;
  const moments = [
    ...snapshots.map((it) => ({ index: it.index, ms: it.wall_ms, kind: `Snapshot ${it.name}` })),
    ...(usesCuts(writer) ? cuts : []).map((it) => ({ index: it.index, ms: it.changed_ms, kind: 'Kept cut' })),
  ].filter((it) => it.index >= first).sort((one, other) => other.index - one.index);
  const rows = moments.slice(0, MOMENTS_MAX).map(({ index, ms, kind }) => [
    time(ms),
    kind,
    row(link('Browse', 'files', { path, at: index }), restoreButton('Restore', path, 'directory', index, time(ms))),
  ]);
  const advice = 'Stop the service before a restore. For a time between these, `pickbox restore` with `--at TIME` finds the nearest earlier moment, and `--dry-run` shows what that loses.';
  const list = titledTable('Moments that can be restored', { Time: 'name', Kind: '', Actions: 'long' }, rows);
  return [...(rows.length > 0 ? list : [make('h2', {}, 'Moments that can be restored'), note('No snapshot or cut is kept yet.')]), note(...withCode(advice))];
}

/** @returns {Promise<View>} */
export async function serviceView() {
  const path = here().text('path');
  /** @param {Status} status */
  const find = ({ writers = [] }) => writers.find((it) => it.service && pathText(it.service.directory) === path);
  const known = find(folder().status);
  if (!known) throw new Error('No service has this directory.');
  const [bar, story] = [make('div'), make('div', { class: 'stack', id: 'story' })];
  let isLoading = false;

  /** @param {Status} status */
  async function show(status) {
    const writer = find(status);
    /** @type {ServiceStory[]} */
    const all = await get('services');
    const found = all.find((it) => pathText(it.service.directory) === path);
    if (!writer || !found) return refill(story, notice('This service was removed.'));
    refill(bar, titleBar(row(make('h1', {}, `Service ${label(writer)}`), serviceState(status, writer)), moveButtons(writer), link('Files', 'files', { path })));
    const doubt = doubtAbout(status, writer);
    refill(story, figures(writer, found.service, doubt), ...takeoverTable(found.takeovers), ...turnTable(found.service.turns, doubt));
  }

  /** The frame says when the daemon does not answer. @param {Status} status */
  function update(status) {
    if (isLoading) return;
    isLoading = true;
    show(status).catch(() => null).finally(() => (isLoading = false));
  }

  await show(folder().status);
  return { parts: [bar, story, make('div', { class: 'stack', id: 'moments' }, ...(await momentTable(known)))], update };
}
