// The services of a folder: where each runs, its standbys, and its latest moves.

import { actionButton } from '../actions.js';
import { link } from '../address.js';
import { folder } from '../api.js';
import { badge, make, note, row, titleBar, titledTable } from '../dom.js';
import { duration, pathText, time } from '../text.js';

const MOVES_MAX = 6;

/** @type {Record<string, string>} */
const TONES = { running: 'ok', down: 'bad', failing: 'bad', stopped: 'warn' };

/** The tone of each availability of a service. The others pass by themselves. @type {Record<string, string>} */
const BRIEF_TONES = { up: 'ok', down: 'bad', failing: 'bad', unknown: 'bad', stopped: 'warn', restoring: 'warn', 'down-for-maintenance': 'warn' };

/** The words and the tone for each end of a turn. @type {Record<string, [string, string?]>} */
const ENDS = {
  terminated: ['handed over'],
  released: ['handed over'],
  failed: ['failed', 'bad'],
  'failed-to-start': ['failed to start', 'bad'],
  lost: ['stopped answering', 'warn'],
};

/** @param {Writer} writer */
export const label = ({ service, directory }) => service?.name ?? directory;

/** Whether its past consists of cuts. @param {Writer} writer */
export const usesCuts = ({ service }) => service?.cut_runs.at(-1)?.last === null;

/** The service whose directory has this path, if any. @param {Status} status @param {string} path */
export const serviceAround = ({ writers = [] }, path) => writers.find(({ service }) => service && (service.directory === '' || `${path}/`.startsWith(`${service.directory}/`)));

/** A link to its page, if it has one that the visitor may see. @param {Writer} writer @param {string} text */
export const serviceLink = ({ service }, text) => (service && folder().rights !== 'none' ? link(text, 'service', { path: pathText(service.directory) }) : text);

/** Why the host cannot know the state of a service, if so. @param {Status} status @param {Writer} writer */
export const doubtAbout = ({ unknown_services: all = [] }, { directory }) => all.find((it) => it.directory === directory);

/** Marks a part of the page that is true only while the daemon answers. @param {HTMLElement} element @param {'state' | 'moves' | 'brief'} what */
export function current(element, what) {
  element.dataset.current = what;
  return element;
}

export const unknownBadge = () => badge('unknown', 'bad');

/** Takes back what the page says of services, when its daemon has stopped answering. */
export function withdrawStates() {
  document.querySelectorAll('[data-current=state]').forEach((it) => it.replaceWith(unknownBadge()));
  document.querySelectorAll('[data-current=moves]').forEach((it) => it.remove());
  document.querySelectorAll('[data-current=brief]').forEach((it) => it.replaceWith(make('p', { class: 'notice', 'data-tone': 'bad' }, `The state of service ${it.getAttribute('data-name')} is unknown, because this page gets no updates.`)));
}

/** @param {Brief} brief */
export const maintenanceWords = ({ maintenance_until_ms: ms }) => ms !== null && `In maintenance until ${time(ms)}: a failing check or a stopped part neither restarts nor moves it.`;

/** @param {Writer} writer */
export const briefOf = ({ directory }) => folder().services.find((it) => it.directory === directory);

/**
 * An element for each service of a folder, in the colour of its availability.
 * @param {Folder} of @param {string} kind Its class. @param {(brief: Brief, writer: Writer) => Child[]} contents
 */
export function briefs({ services, status: { writers = [] } }, kind, contents) {
  return services.flatMap((brief) => writers.filter((it) => it.directory === brief.directory).map((writer) => {
    const attributes = { class: kind, 'data-tone': BRIEF_TONES[brief.availability], 'data-name': label(writer) };
    return current(make('div', attributes, ...contents(brief, writer)), 'brief');
  }));
}

/** Whether each service is up, where, and at which address. */
export const briefCards = () => briefs(folder(), 'card brief', (brief, writer) => {
  const maintenance = maintenanceWords(brief);
  const hasPage = writer.service && folder().rights !== 'none';
  return [titleBar(make('h2', {}, brief.text), hasPage && serviceLink(writer, 'Open the service')), maintenance && note(maintenance)];
});

/** A cluster whose upgrade is not finished knows only the lock. @param {Status} status @param {Writer} writer */
export function serviceState(status, writer) {
  const { is_service: isService, is_running: isRunning, standbys, state } = writer;
  if (!isService) return '–';
  if (doubtAbout(status, writer)) return unknownBadge();
  if (briefOf(writer)?.maintenance_until_ms) return current(badge('maintenance', 'warn'), 'state');
  const word = state ?? (isRunning ? 'running' : 'down');
  return current(word === 'running' && standbys.length === 0 ? badge('no standby', 'warn') : badge(word, TONES[word]), 'state');
}

/** @param {Writer} writer */
export function standbyWords({ standbys, lag_ms: lags = {} }) {
  return standbys.map((node) => (lags[node] >= 1000 ? `${node} (${duration(lags[node])} behind)` : node)).join(', ') || '–';
}

/** @param {Writer} writer */
export function cutWords({ is_running: isRunning, service, cuts, unsent_ms: lag }) {
  const mode = (isRunning && service?.turns.at(-1)?.cuts) || '–';
  if (mode === 'failed') return badge(mode, 'bad');
  if (mode !== 'on' || !cuts?.pauses) return mode;
  const behind = typeof lag === 'number' ? `, lag ${(lag / 1000).toFixed(1)} s` : '';
  return `pause ${Math.ceil(cuts.median_pause_us / 1000)} ms${behind}`;
}

/** @param {Writer} writer */
export function moveButtons(writer) {
  if (writer.state !== 'running') return null;
  const buttons = writer.standbys.map((node) => actionButton(`Move to ${node}`, {
    title: `Move ${label(writer)} to ${node}`,
    text: `The service stops on ${writer.writer}, and starts on ${node} with all its data. If its changes cannot be sent, it stays where it is.`,
    verb: 'Move the service',
    fields: { action: 'service', path: writer.directory, node },
  }));
  return current(row(...buttons), 'moves');
}

/** @param {Status} status */
export function writersTable(status) {
  const rows = (status.writers ?? []).map((it) => [serviceLink(it, label(it)), serviceState(status, it), it.writer, standbyWords(it), cutWords(it), moveButtons(it)]);
  return titledTable('Services and writers', { Name: 'name', State: '', Writer: 'labelled', Standby: 'long labelled', Cuts: 'labelled', Actions: 'long' }, rows);
}

/** @param {NonNullable<Turn['end']>} end */
export function endBadge(end) {
  const kind = typeof end === 'string' ? end : Object.keys(end)[0];
  const [words, tone] = ENDS[kind] ?? [kind];
  return badge(words, tone);
}

/** The turns after which another host had the service. Its page has the others too. @param {Status} status */
export function turnsTable({ writers = [] }) {
  const moves = writers.flatMap((writer) => (writer.service?.turns ?? []).flatMap(({ node, end, ended_ms: ms }, at, turns) => {
    const next = turns[at + 1]?.node ?? node;
    return end && next !== node ? [{ ms: ms ?? 0, cells: [label(writer), `${node} → ${next}`, endBadge(end), time(ms)] }] : [];
  }));
  const rows = moves.sort((one, other) => other.ms - one.ms).slice(0, MOVES_MAX).map((it) => it.cells);
  return titledTable('Latest moves', { Service: 'name', Hosts: '', Reason: '', Time: 'figure' }, rows);
}
