// The state of one folder: its services, verdict, hosts, transfers, latest changes, mirrors and hooks.

import { actionButton, snapshotButton } from '../actions.js';
import { link } from '../address.js';
import { folder } from '../api.js';
import { badge, draw, facts, make, note, notice, refill, row, titleBar, titledTable, withCode } from '../dom.js';
import { bytes, counted, duration, number, pathText, scope, sum, verdict } from '../text.js';
import { delayChart, rateChart } from './charts.js';
import { folderFigures } from './folders.js';
import { hooksTable } from './hooks.js';
import { joiningHelp } from './joining.js';
import { problemList } from './problems.js';
import { recentChanges } from './recent.js';
import { briefCards, label, serviceAround, turnsTable, writersTable } from './services.js';

/** @type {Record<string, string>} */
const SIGNS = {
  ok: 'M5 12.5l4.5 4.5L19 7.5',
  warn: 'M12 4L21 20H3z M12 10v4.5 M12 17.2v.1',
  bad: 'M8 3h8l5 5v8l-5 5H8l-5-5V8z M9 9l6 6 M15 9l-6 6',
};

/** @type {Record<string, string>} */
const ROLES = { voter: 'votes', learner: 'does not vote', staging: 'votes once it has caught up' };

/** @param {Status} status @param {string} name */
const memberProblems = ({ reasons }, name) => reasons.filter((it) => !it.is_mirror && it.node_id === name);

/** @param {Status} status @param {Host} node */
const isPaused = (status, node) => node.reached === 'yes' && memberProblems(status, node.node_id).some((it) => it.kind === 'paused');

/** @param {Status} status */
function verdictText(status) {
  if (status.is_removed) return 'This host was removed from the cluster. Open the dashboard of another host to see the cluster.';
  if (status.verdict === 'no-quorum') return 'Nothing is replicated until more than half of the hosts are reachable again.';
  if (status.verdict === 'degraded') return 'These problems need attention:';
  if (status.nodes.some((node) => node.behind || node.pending)) return 'Changes are being replicated.';
  return status.mirrors?.some((mirror) => mirror.behind !== 0) ? 'Some mirrors do not have every change yet.' : 'Every change is on every host.';
}

/** The card of the verdict, and the function that fills it. */
function verdictCard() {
  const [head, problems, foot] = [make('div', { class: 'contents' }), problemList(), make('div', { class: 'contents' })];
  const element = make('div', { class: 'verdict' }, head, problems.element, foot);
  /** @param {Status} status */
  function update(status) {
    const [word, tone] = verdict(status);
    element.dataset.tone = tone;
    refill(
      head,
      draw('svg', { class: 'sign', viewBox: '0 0 24 24', 'aria-hidden': true }, draw('path', { d: SIGNS[tone] })),
      make('div', {}, make('h1', {}, word), make('p', { id: 'verdict-text', class: 'sub' }, verdictText(status))),
      !status.is_removed && folderFigures(folder()),
    );
    problems.update(status.reasons);
    const details = { Cluster: status.cluster_id, Leader: status.leader_id ?? 'none', Index: number(status.commit_index), 'Root digest': status.root_digest.slice(0, 16) };
    refill(foot, facts(details, 'facts detail'));
  }
  return { element, update };
}

/** @param {Status} status @param {Host} node */
function hostState(status, node) {
  if (node.reached !== 'yes') return badge(node.reached === 'no' ? 'offline' : 'no answer', 'bad');
  if (isPaused(status, node)) return badge('paused', 'warn');
  if (node.held) return badge(`${number(node.held)} held`, 'warn');
  if (node.pending) return badge(`${number(node.pending)} pending`);
  return node.behind || node.transfers?.length ? badge('syncing') : badge('up to date', 'ok');
}

/** @param {Status} status @param {Host} node */
function hostCard(status, node) {
  const disk = node.reached === 'yes' && node.disk;
  const details = {
    Role: node.leads ? 'leader' : (ROLES[node.member] ?? node.member),
    Term: number(node.term),
    Committed: number(node.commit_index),
    'In folder': number(node.placed_index),
    Behind: number(node.behind),
    Watcher: node.watcher ?? '–',
    Version: node.version ?? '–',
  };
  return make(
    'li',
    { class: 'card node', 'data-reached': node.reached },
    titleBar(make('h3', {}, node.node_id), hostState(status, node)),
    disk && note(`${bytes(disk.free_bytes)} free on its disk`),
    node.reached !== 'yes' && note(node.heard_ms_ago === null ? 'Not seen yet' : `Last seen ${duration(node.heard_ms_ago)} ago`),
    facts(details, 'facts detail'),
  );
}

/** @param {Witness} witness */
function witnessCard({ node_id: name, address, is_working: isWorking }) {
  return make(
    'li',
    { class: 'card node' },
    titleBar(make('h3', {}, name), isWorking ? badge('works', 'ok') : badge('does not work', 'bad')),
    note('Witness: it votes, and stores no files'),
    facts({ Role: 'witness', Address: address }, 'facts detail'),
  );
}

/** @param {Status} status */
function pauseButtons(status) {
  const { nodes, node_id: name } = status;
  const all = { name: 'all', label: `On all hosts, not only on ${name}`, value: true };
  return [
    nodes.some((node) => node.reached === 'yes' && !isPaused(status, node)) && actionButton('Pause', {
      title: 'Pause replication',
      text: 'A paused host sends no changes and writes none to its folder. Programs can still read and write the files.',
      verb: 'Pause',
      fields: { action: 'pause' },
      inputs: [{ name: 'why', label: 'Reason', value: '' }, all],
    }),
    nodes.some((node) => isPaused(status, node)) && actionButton('Resume', {
      title: 'Resume replication',
      text: 'The changes that were made during the pause are replicated.',
      verb: 'Resume',
      fields: { action: 'resume' },
      inputs: [all],
    }),
  ];
}

/** The transfers of all hosts. Both ends may report the same one, and only one of them may know its path. @param {Host[]} nodes */
function allTransfers(nodes) {
  const reports = nodes.filter((node) => node.reached === 'yes').flatMap(({ node_id: name, transfers = [] }) =>
    transfers.map((it) => (it.direction === 'in' ? { ...it, from: it.nodes.join(', '), to: name } : { ...it, from: name, to: it.nodes[0] })),
  );
  const merged = reports.filter((it) => it.direction === 'in');
  for (const sent of reports.filter((it) => it.direction === 'out')) {
    const same = merged.find((it) => it.to === sent.to && it.size === sent.size && (it.path ?? sent.path) === sent.path);
    if (same) same.path = sent.path;
    else merged.push(sent);
  }
  return merged;
}

/** @param {Status} status */
function transfersTable(status) {
  /** @param {string} path */
  const name = (path) => {
    const writer = serviceAround(status, path);
    return writer ? `Data of service ${label(writer)}` : pathText(path);
  };
  const rows = allTransfers(status.nodes).map(({ path, from, to, size, done_bytes: done, bytes_per_second: rate }) => [
    path === null ? '(no name)' : name(path),
    `${from} → ${to}`,
    make('progress', { max: size, value: done, 'aria-label': `Transfer to ${to}` }),
    `${bytes(done)} of ${bytes(size)}`,
    `${bytes(rate)}/s`,
    rate > 0 ? duration((1000 * (size - done)) / rate) : '–',
  ]);
  return titledTable('Transfers', { File: 'name', Hosts: '', Progress: '', Done: 'figure', Rate: 'figure', 'Time left': 'figure labelled' }, rows);
}

/** @param {Problem[]} problems @param {Mirror} mirror */
function mirrorState(problems, { name, served_by: host, problem, behind }) {
  if (!host) return badge('offline', 'bad');
  if (problems.some((it) => it.is_mirror && it.node_id === name)) return badge('failing', 'bad');
  // A daemon of 0.3.0 lists no problems of mirrors.
  return problem ?? (behind === 0 ? badge('up to date', 'ok') : badge('syncing'));
}

/** @param {Status} status */
function mirrorsTable({ mirrors = [], reasons }) {
  const rows = mirrors.map((it) => [it.name, mirrorState(reasons, it), scope(it.directory), it.served_by ?? '–']);
  return titledTable('Mirrors', { Mirror: 'name', State: 'long', Receives: 'long labelled', From: 'labelled' }, rows);
}

/** @param {Status} status */
function decisionsNotice({ conflicts, nodes }) {
  const held = sum(nodes.map((node) => (node.holds?.length ? (node.held ?? 0) : 0)));
  const what = [conflicts && counted(conflicts, 'conflict'), held && counted(held, 'held change')].filter(Boolean).join(' and ');
  return what && folder().rights !== 'none' && notice(`Waiting for your decision: ${what}. `, link('Review', 'decisions'));
}

/** @returns {View} */
export function overviewView() {
  const ids = ['services', 'verdict', 'writers', 'turns', 'transfers', 'changes', 'mirrors', 'hooks'];
  const [services, top, writers, turns, transfers, recent, mirrors, hooks] = ids.map((id) => make('section', { id, class: 'stack' }));
  const [buttons, hosts, charts] = [row(), make('ul', { class: 'nodes' }), make('div', { class: 'pair' })];
  const hostsPart = make('section', { class: 'stack' }, titleBar(make('h2', {}, 'Hosts'), buttons), hosts, joiningHelp());
  const [card, notices] = [verdictCard(), make('div', { class: 'stack' })];
  top.append(card.element, notices);
  const [drawRate, showRecent] = [rateChart(), recentChanges(recent)];
  return {
    parts: [services, top, hostsPart, writers, turns, transfers, recent, mirrors, hooks, charts],
    update(status) {
      refill(services, ...briefCards());
      card.update(status);
      refill(notices, decisionsNotice(status), status.upgrade && notice(...withCode(status.upgrade)));
      // A removed host reaches none of the others, which says nothing about them.
      hostsPart.hidden = hooks.hidden = status.is_removed;
      refill(buttons, snapshotButton(), ...pauseButtons(status));
      refill(hosts, ...status.nodes.map((node) => hostCard(status, node)), status.witness && witnessCard(status.witness));
      refill(writers, ...writersTable(status));
      refill(turns, ...turnsTable(status));
      refill(transfers, ...transfersTable(status));
      refill(mirrors, ...mirrorsTable(status));
      refill(hooks, ...hooksTable(status));
      refill(charts, drawRate(status), delayChart(status));
      showRecent(status);
    },
  };
}
