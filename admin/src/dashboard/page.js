// The dashboard. All that comes from the cluster is put in as text, never as markup: names of files are
// whatever somebody wrote.
'use strict';

/** Without news for so long what is shown may be wrong, and says so. */
const STALE_MS = 4000;
/** Seconds that the throughput reaches back. */
const FLOW_SECONDS = 300;
/** Changes that are listed. */
const CHANGES_MAX = 200;
/** Bounds of `spread`, in milliseconds. */
const SPREAD_MS = [2, 5, 10, 20, 50, 100, 250, 1000, 5000];
/** Characters that control a terminal or reorder text; the same as `is_misleading` in the daemon. */
const MISLEADING = /[\u0001-\u001f\u007f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

const $ = (id) => document.getElementById(id);
const figures = new Intl.NumberFormat('en');
const number = (value) => (value === null || value === undefined ? '–' : figures.format(value));

/** An element with attributes and children; what is no element becomes text. */
function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
}

function draw(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/** Sets a text only where it changes, so that a selection and a screen reader are left alone. */
function tell(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function bytes(value) {
  if (value === null || value === undefined) return '–';
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1000;
    unit += 1;
  }
  return `${value < 10 && unit > 0 ? value.toFixed(1) : Math.floor(value)} ${units[unit]}`;
}

function ago(ms) {
  const seconds = Math.max(0, Math.round((Date.now() - ms) / 1000));
  if (seconds < 90) return `${seconds} s ago`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min ago`;
  if (seconds < 129600) return `${Math.round(seconds / 3600)} h ago`;
  return `${Math.round(seconds / 86400)} days ago`;
}

/** When a version was made; where nobody noted that, when the file was modified. */
function madeAt({ wall_ms: made, mtime }) {
  if (made === null && mtime === null) return '';
  return new Date(made ?? mtime * 1000).toLocaleString('en-GB');
}

/** A path as `pickbox` prints and reads it. Bytes that are no text come as U+0000 and two hex digits. */
function pathText(path) {
  const named = { '\n': '\\n', '\r': '\\r', '\t': '\\t', '\\': '\\\\' };
  return escapeMisleading(path.replace(/[\n\r\t\\]/g, (char) => named[char]).replace(/\u0000([0-9a-f]{2})/g, '\\x$1'));
}

function escapeMisleading(text) {
  const hex = (byte) => `\\x${byte.toString(16).padStart(2, '0')}`;
  return text.replace(MISLEADING, (char) => [...new TextEncoder().encode(char)].map(hex).join(''));
}

/** The folder of the node that serves this page, if it is known. */
let folder = null;

/** A path for a command. An absolute one means the same file in every working directory, and selects the folder. */
function commandPath(text) {
  return folder === null ? text : `${pathText(folder)}/${text}`;
}

/** The last word of a command, as a shell and `pickbox` take it. */
function shellWord(text) {
  const word = /^[\w./@+:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
  return text.startsWith('-') ? `-- ${word}` : word;
}

/** Commands to paste, each with what it does. */
function commands(list) {
  const rows = list.map(([what, command]) => {
    const button = make('button', { type: 'button', 'aria-label': `Copy: ${what}` }, 'Copy');
    button.addEventListener('click', async () => {
      try {
        await navigator.clipboard.writeText(command);
        tell(button, 'Copied');
      } catch {
        getSelection().selectAllChildren(button.previousElementSibling);
        tell(button, 'Selected');
      }
      setTimeout(() => tell(button, 'Copy'), 1500);
    });
    return make('li', {}, make('span', {}, what), make('code', {}, command), button);
  });
  return make('ul', { class: 'commands' }, ...rows);
}

async function ask(url) {
  const answer = await fetch(url);
  if (!answer.ok) throw new Error((await answer.text()).trim() || answer.statusText);
  return answer.json();
}

// ---- The verdict.

const VERDICTS = {
  ok: { word: 'OK', sign: 'M5 12.5l4.5 4.5L19 7.5' },
  degraded: { word: 'Degraded', sign: 'M12 4L21 20H3z M12 10v4.5 M12 17.2v.1' },
  'no-quorum': { word: 'No quorum', sign: 'M8 3h8l5 5v8l-5 5H8l-5-5V8z M9 9l6 6 M15 9l-6 6' },
};
const REMOVED = { word: 'Removed', sign: VERDICTS.degraded.sign };
let lastVerdict = null;

function verdictText(report) {
  if (report.is_removed) return 'This node is no longer a member of the cluster. Open the dashboard of a current member to see the other nodes.';
  if (report.verdict === 'no-quorum') return 'No change can be committed until a majority of the voters is reachable again.';
  if (report.verdict === 'degraded') return 'The cluster accepts changes, but these problems need attention:';
  if (report.nodes.some((node) => node.behind > 0 || node.pending > 0)) return 'Changes are being replicated.';
  return 'Every change is in every folder.';
}

function showVerdict(report) {
  const { word, sign } = report.is_removed ? REMOVED : VERDICTS[report.verdict];
  $('verdict').dataset.verdict = report.verdict;
  $('sign').setAttribute('d', sign);
  tell($('verdict-word'), word);
  tell($('verdict-text'), verdictText(report));
  const reached = report.nodes.filter((node) => node.reached === 'yes').length;
  const pending = report.nodes.reduce((sum, node) => sum + (node.pending ?? 0), 0);
  tell($('total-nodes'), `${reached}/${report.nodes.length}`);
  tell($('total-index'), number(report.commit_index));
  tell($('total-pending'), number(pending));
  tell($('total-conflicts'), number(report.conflicts));
  tell($('total-root'), report.root_digest.slice(0, 8));
  $('totals').hidden = report.is_removed;
  const reasons = report.reasons.map((reason) => {
    const detail = reason.detail ? make('span', { class: 'mono' }, reason.detail) : null;
    return make('li', {}, make('b', {}, reason.node_id), make('span', {}, reason.text, detail));
  });
  const key = JSON.stringify(report.reasons);
  if ($('reasons').dataset.key !== key) {
    $('reasons').dataset.key = key;
    $('reasons').replaceChildren(...reasons);
    $('reasons').hidden = reasons.length === 0;
  }
  document.title = `${word} · Pickbox`;
  if (lastVerdict !== null && lastVerdict !== report.verdict) {
    const why = report.reasons[0];
    tell($('news'), why ? `${word}. ${why.node_id}: ${why.text}` : `${word}. The cluster is healthy again.`);
  }
  lastVerdict = report.verdict;
}

// ---- The nodes.

function roleOf(node) {
  if (node.reached === 'no') return 'unreachable';
  if (node.reached === 'silent') return 'no answer';
  if (node.leads) return 'leader';
  return node.member === 'voter' ? 'follower' : node.member;
}

function heardOf(node) {
  return node.heard_ms_ago === null ? 'Not seen yet' : `Last seen ${ago(Date.now() - node.heard_ms_ago)}`;
}

function diskOf(node) {
  if (!node.disk) return null;
  const { free_bytes: free, total_bytes: total } = node.disk;
  const used = Math.round((100 * (total - free)) / total);
  const bar = draw(
    'svg',
    { viewBox: '0 0 100 4', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    draw('rect', { class: 'all', width: 100, height: 4, rx: 1 }),
    draw('rect', { class: 'used', width: used, height: 4, rx: 1 }),
  );
  const isLow = free < Math.min(512 * 1024 * 1024, total / 20);
  const words = `${isLow ? 'Disk nearly full: ' : ''}${bytes(free)} of ${bytes(total)} free`;
  return make('div', { class: 'disk', 'data-low': isLow ? '' : null }, bar, make('span', {}, words));
}

function showNodes(report) {
  const differ = new Set(report.nodes.flatMap((node) => node.version ?? [])).size > 1;
  const tiles = report.nodes.map((node) => {
    const role = roleOf(node);
    const row = (name, value, look = false) =>
      make('div', {}, make('dt', {}, name), make('dd', { 'data-state': look ? 'look' : null }, value));
    // What stood in a folder stands there still; how a node is changes while nobody hears of it.
    const now = node.reached === 'yes' ? node : {};
    const watcher = now.watcher === 'silent' ? 'no answer' : (now.watcher ?? '–');
    return make(
      'li',
      { class: 'node', 'data-reached': node.reached },
      make('header', {}, make('h3', {}, node.node_id), make('span', { class: 'role', 'data-role': role }, role)),
      make(
        'dl',
        {},
        row('Committed', number(node.commit_index)),
        row('Term', number(node.term)),
        row('In folder', number(node.placed_index)),
        row('Behind', number(node.behind), node.behind > 0 && node.late),
        row('Pending', number(now.pending), now.pending > 0 && now.late),
        row('Watcher', watcher, watcher !== 'ok' && watcher !== '–'),
        differ ? row('Version', node.version ?? '–') : null,
      ),
      node.reached === 'yes' ? diskOf(node) : make('p', { class: 'disk' }, heardOf(node)),
    );
  });
  $('nodes').replaceChildren(...tiles);
  // It reaches none of them: that says nothing about how they are.
  $('nodes-part').hidden = report.is_removed;
  tell($('upgrade'), report.upgrade ?? '');
  $('upgrade').hidden = !report.upgrade;
}

// ---- The charts.

/** One entry a second: how many changes there were. */
const flow = [];
let flowBefore = null;

function showFlow(report) {
  const now = Math.floor(Date.now() / 1000);
  const total = (report.counters.files ?? 0) + (report.counters.deleted ?? 0);
  if (flowBefore !== null && total >= flowBefore.total) {
    const seconds = Math.max(1, now - flowBefore.at);
    const rate = (total - flowBefore.total) / seconds;
    for (let at = Math.max(flowBefore.at + 1, now - FLOW_SECONDS); at <= now; at += 1) flow.push({ at, rate });
  }
  flowBefore = { at: now, total };
  while (flow.length > 0 && flow[0].at <= now - FLOW_SECONDS) flow.shift();
  const peak = Math.max(0, ...flow.map((one) => one.rate));
  const most = Math.max(1, peak);
  const svg = $('flow');
  const [width, height, foot] = [svg.clientWidth || 500, 132, 18];
  svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
  const step = width / FLOW_SECONDS;
  const bars = flow.filter((one) => one.rate > 0).map(({ at, rate }) => {
    const size = Math.max(1, (rate / most) * (height - foot - 16));
    const x = width - (now - at + 1) * step;
    return draw('rect', { class: 'bar', x, y: height - foot - size, width: Math.max(1, step - 0.4), height: size });
  });
  svg.replaceChildren(
    draw('line', { class: 'axis', x1: 0, x2: width, y1: height - foot + 0.5, y2: height - foot + 0.5 }),
    ...bars,
    draw('text', { x: 0, y: height - 4 }, '5 min ago'),
    draw('text', { x: width, y: height - 4, 'text-anchor': 'end' }, 'now'),
  );
  const rate = flow.at(-1)?.rate ?? 0;
  // The page counts since it was opened, and says no more than it has seen.
  const span = flow.length < FLOW_SECONDS - 1 ? 'since this page was opened' : 'in the last five minutes';
  tell($('flow-text'), `${number(Math.round(rate))} changes per second now; the peak ${span} is ${number(Math.round(peak))}`);
}

function showSpread(report) {
  const limits = SPREAD_MS;
  const counts = new Array(limits.length + 1).fill(0);
  for (const node of report.nodes) node.spread?.counts.forEach((count, at) => (counts[at] += count));
  const svg = $('spread');
  const [width, height, foot] = [svg.clientWidth || 500, 132, 18];
  const all = counts.reduce((sum, count) => sum + count, 0);
  const most = Math.max(1, ...counts);
  const step = width / counts.length;
  const label = (ms) => (ms >= 1000 ? `${ms / 1000} s` : `${ms} ms`);
  const bars = counts.flatMap((count, at) => {
    const size = count === 0 ? 0 : Math.max(2, (count / most) * (height - foot - 16));
    const parts = [];
    if (at < limits.length) {
      // Each bound stands between its two bars; the unit is said where there is room.
      const name = limits[at] >= 250 ? label(limits[at]) : limits[at];
      parts.push(draw('text', { x: (at + 1) * step, y: height - 4, 'text-anchor': 'middle' }, name));
    }
    if (count > 0) {
      parts.push(
        draw('rect', { class: 'bar', x: at * step + 2, y: height - foot - size, width: step - 4, height: size, rx: 1 }),
        draw('text', { x: (at + 0.5) * step, y: height - foot - size - 4, 'text-anchor': 'middle' }, number(count)),
      );
    }
    return parts;
  });
  svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
  const axis = draw('line', { class: 'axis', x1: 0, x2: width, y1: height - foot + 0.5, y2: height - foot + 0.5 });
  svg.replaceChildren(axis, ...bars);
  let [seen, half] = [0, counts.length - 1];
  for (const [at, count] of counts.entries()) {
    seen += count;
    if (seen * 2 >= all) {
      half = at;
      break;
    }
  }
  const middle = half < limits.length ? `up to ${label(limits[half])}` : `over ${label(limits.at(-1))}`;
  const words = 'Time from an edit until it is in every folder';
  tell($('spread-text'), all === 0 ? words : `${words}: median ${middle} (${number(all)} ${all === 1 ? 'edit' : 'edits'})`);
}

// ---- What somebody has to decide.

function sideOf(title, side, path) {
  if (!side) return make('div', { class: 'side' }, make('h4', {}, title), make('p', {}, 'It was deleted.'));
  const what = side.kind === 'file' ? bytes(side.size) : side.kind;
  const element = make(
    'div',
    { class: 'side' },
    make('h4', {}, title),
    make('p', {}, `by ${side.node_id}, ${what}`),
    make('p', { class: 'mono' }, `${pathText(path)}@${side.index}`),
  );
  return element;
}

async function compare(conflict, button, sides) {
  button.disabled = true;
  const versions = [[conflict.path, conflict.winner], [conflict.copy ?? conflict.path, conflict.loser]];
  for (const [at, [path, side]] of versions.entries()) {
    if (!side || side.kind !== 'file') continue;
    let text;
    try {
      const version = await ask(`/api/version?path=${encodeURIComponent(pathText(path))}&index=${side.index}`);
      text = version.text === null ? 'This is not a text file.' : version.text + (version.more ? '\n…' : '');
    } catch (error) {
      text = `It cannot be shown: ${error.message}`;
    }
    sides[at].append(make('pre', { tabindex: 0, 'aria-label': at === 0 ? 'Kept version' : 'Other version' }, text));
  }
  button.remove();
}

function conflictCard(conflict) {
  const name = pathText(conflict.path);
  // Nothing is done if either side has changed since it was shown.
  const seen = conflict.winner ? `--seen ${conflict.winner.index},${conflict.loser.index} ` : '';
  const rest = `${seen}${shellWord(commandPath(pathText(conflict.copy ?? conflict.path)))}`;
  const sides = [
    sideOf('Kept', conflict.winner, conflict.path),
    sideOf(conflict.copy ? 'Conflict copy' : 'In the history', conflict.loser, conflict.copy ?? conflict.path),
  ];
  const button = make('button', { type: 'button' }, 'Show both');
  button.addEventListener('click', () => compare(conflict, button, sides));
  const choices = conflict.copy
    ? commands([
        ['Keep the file', `pickbox resolve --take ours ${rest}`],
        ['Use the conflict copy', `pickbox resolve --take theirs ${rest}`],
        ['Keep both', `pickbox resolve --take both ${rest}`],
      ])
    : commands([['Show the other version', `pickbox cat ${shellWord(`${commandPath(name)}@${conflict.loser.index}`)}`]]);
  return make(
    'li',
    { class: 'card' },
    make('h3', {}, name),
    make('p', { class: 'sub' }, `since index ${number(conflict.since)}, ${ago(conflict.wall_ms)}`),
    make('div', { class: 'sides' }, ...sides),
    make('div', {}, button),
    choices,
    make('p', { class: 'sub' }, `Run the command on ${$('seen-by').textContent}.`),
  );
}

let conflictsKey = '';

async function showConflicts(report) {
  const key = `${report.conflicts} ${report.conflicts > 0 ? report.applied_index : ''}`;
  if (!report.entrusted || key === conflictsKey) return;
  conflictsKey = key;
  try {
    const list = await ask('/api/conflicts');
    const shown = JSON.stringify(list);
    $('conflicts-part').hidden = list.conflicts.length === 0;
    if ($('conflicts').dataset.key === shown) return;
    $('conflicts').dataset.key = shown;
    tell($('conflicts-count'), number(Math.max(list.open, list.conflicts.length)));
    $('conflicts').replaceChildren(...list.conflicts.map(conflictCard));
  } catch {
    conflictsKey = '';
  }
}

/**
 * @typedef {object} Hook
 * @property {string} name
 * @property {'changes' | 'status'} trigger
 * @property {?string} path Null if the viewer may not see names.
 * @property {string} state
 * @property {?object} failure
 * @property {boolean} is_looping
 * @property {number} runs
 * @property {number} failures
 * @property {?number} last_run_ms
 */

/**
 * The state of a hook, as `pickbox status` shows it.
 * @param {Hook} hook
 * @returns {string}
 */
function hookState(hook) {
  if (hook.state !== 'idle' && hook.state !== 'pending') return hook.state;
  if (hook.failure) return 'failed';
  return hook.is_looping ? 'looping' : hook.state;
}

/**
 * The hooks of all nodes. Their errors are among the reasons of the verdict.
 * @param {{is_removed: boolean, nodes: {node_id: string, reached: string, hooks?: Hook[]}[]}} report
 */
function showHooks(report) {
  const rows = report.nodes.flatMap((node) =>
    (node.hooks ?? []).map((hook) => {
      const state = node.reached === 'yes' ? hookState(hook) : 'unknown';
      const path = hook.path === null ? '–' : pathText(hook.path) || '.';
      return make(
        'tr',
        {},
        make('td', {}, hook.name),
        make('td', {}, node.node_id),
        make('td', { 'data-state': ['failed', 'looping', 'stopped'].includes(state) ? 'look' : null }, state),
        make('td', { class: 'path mono' }, hook.trigger === 'status' ? '(status)' : path),
        make('td', {}, hook.last_run_ms === null ? '–' : ago(hook.last_run_ms)),
        make('td', { class: 'figure' }, number(hook.runs)),
        make('td', { class: 'figure' }, number(hook.failures)),
      );
    }),
  );
  $('hooks-part').hidden = rows.length === 0 || report.is_removed;
  $('hooks').replaceChildren(...rows);
}

function showTransfers(report) {
  const transfers = report.transfers ?? [];
  const figure = (text) => make('td', { class: 'figure' }, text);
  const left = (seconds) => (seconds < 120 ? `${seconds} s` : `${number(Math.floor(seconds / 60))} min`);
  const row = (transfer) => {
    const ends = [transfer.nodes.join(', '), report.node_id];
    return make(
      'tr',
      {},
      make('td', { class: 'path mono' }, transfer.path === null ? '–' : pathText(transfer.path)),
      make('td', {}, (transfer.direction === 'in' ? ends : ends.reverse()).join(' → ')),
      figure(`${bytes(transfer.done_bytes)} of ${bytes(transfer.size)}`),
      figure(bytes(transfer.reused_bytes)),
      figure(`${bytes(transfer.bytes_per_second)}/s`),
      figure(transfer.seconds_left === null ? '–' : left(transfer.seconds_left)),
    );
  };
  $('transfers-part').hidden = transfers.length === 0;
  $('transfers').replaceChildren(...transfers.map(row));
}

function showHeld(report) {
  const held = report.nodes.flatMap((node) => (node.holds ?? []).map((hold) => ({ node: node.node_id, anywhere: node.accepts_decisions, overwrites: node.overwrites?.find((it) => it.id === hold.id), ...hold })));
  const key = JSON.stringify(held);
  $('held-part').hidden = held.length === 0;
  if ($('held').dataset.key === key) return;
  $('held').dataset.key = key;
  tell($('held-count'), number(held.reduce((sum, hold) => sum + hold.files + hold.directories, 0)));
  $('held').replaceChildren(
    ...held.map((hold) => {
      const parts = [[hold.files, 'file', 'files'], [hold.directories, 'directory', 'directories']];
      const counted = parts.filter(([count]) => count > 0).map(([count, one, many]) => `${number(count)} ${count === 1 ? one : many}`);
      const count = counted.join(' and ');
      const more = hold.files > hold.paths.length && hold.paths.length > 0 ? ' …' : '';
      const since = hold.overwrites?.undo_since ?? null;
      return make(
        'li',
        { class: 'card' },
        make('h3', {}, `${count} ${hold.overwrites ? 'overwritten or replaced' : 'deleted'} on ${hold.node}`),
        make('p', { class: 'sub' }, ago(hold.since_ms)),
        hold.paths.length > 0 ? make('p', { class: 'mono' }, hold.paths.join('  ') + more) : null,
        commands([
          [hold.overwrites ? 'Overwrite on all nodes' : 'Delete on all nodes', `pickbox approve ${hold.id}`],
          ['Restore the files', `pickbox reject ${hold.id}`],
          ...(since === null ? [] : [['After that, restore those from before the hold', `pickbox undo --node ${hold.node} --since @${since}`]]),
        ]),
        make('p', { class: 'sub' }, hold.anywhere ? 'Run one of these on any node.' : `Run one of these on ${hold.node}.`),
      );
    }),
  );
}

// ---- What changes.

let changes = null;

function changeRow(change) {
  const path = change.from ? `${pathText(change.from)} → ${pathText(change.path)}` : pathText(change.path);
  return make(
    'tr',
    { class: 'new' },
    make('td', { class: 'figure' }, number(change.index)),
    make('td', {}, change.from ? 'renamed' : change.what),
    make('td', { class: 'path mono' }, path),
    make('td', {}, change.node_id),
    make('td', { class: 'figure' }, change.size === null ? '' : bytes(change.size)),
  );
}

function followChanges(index) {
  if (changes !== null) return;
  changes = new EventSource(`/api/changes?after=${Math.max(0, index - CHANGES_MAX)}`);
  changes.addEventListener('changes', (event) => {
    const list = $('changes');
    const changed = JSON.parse(event.data);
    if (changed.length === 0) return;
    list.querySelector('.none')?.parentElement.remove();
    list.prepend(...changed.reverse().map(changeRow));
    while (list.children.length > CHANGES_MAX) list.lastElementChild.remove();
  });
  changes.addEventListener('error', () => {
    if (changes.readyState !== EventSource.CLOSED) return;
    changes = null;
  });
}

// ---- What a file was.

$('history-form').addEventListener('submit', async (event) => {
  event.preventDefault();
  const path = $('history-path').value;
  try {
    const versions = await ask(`/api/history?path=${encodeURIComponent(path)}`);
    const states = { current: 'in the folder', kept: 'in the history', gone: 'not on this node' };
    const rows = versions.map((version) =>
      make(
        'tr',
        {},
        make('td', { class: 'figure' }, number(version.index)),
        make('td', {}, version.change),
        make('td', {}, version.node_id),
        make('td', {}, madeAt(version)),
        make('td', { class: 'figure' }, version.size === null ? '' : bytes(version.size)),
        make('td', {}, version.change === 'delete' ? '' : states[version.state]),
        make('td', { class: 'mono', title: version.sha256 }, (version.sha256 ?? '').slice(0, 16)),
      ),
    );
    $('history').replaceChildren(...rows);
    $('history-result').hidden = rows.length === 0;
    const version = shellWord(`${commandPath(escapeMisleading(path))}@INDEX`);
    const more = versions.at(-1)?.has_older ? ', and older ones' : '';
    const known = `${rows.length} versions${more}. pickbox cat ${version} prints one, pickbox restore ${version} restores it.`;
    tell($('history-note'), rows.length === 0 ? 'This path has no known versions.' : known);
  } catch (error) {
    $('history-result').hidden = true;
    tell($('history-note'), `Cannot load the history: ${error.message}`);
  }
});

// ---- The connection.

let heardAt = performance.now();
let events = null;

function show(report) {
  folder = report.data_dir?.startsWith('/') ? report.data_dir : null;
  tell($('cluster-id'), report.cluster_id.slice(0, 8));
  tell($('leader'), report.leader_id ?? 'none');
  tell($('seen-by'), report.node_id);
  tell($('version'), `pickbox ${report.version}`);
  showVerdict(report);
  showNodes(report);
  showFlow(report);
  showSpread(report);
  showHeld(report);
  showHooks(report);
  showTransfers(report);
  showConflicts(report);
  for (const part of document.querySelectorAll('[data-names]')) part.hidden = !report.entrusted;
  $('stranger').hidden = report.entrusted;
  if (report.entrusted) followChanges(report.applied_index);
  else tell($('stranger'), `File names are hidden. They are shown only to the user that runs ${report.node_id}, root and members of its reader or admin group: open this page as one of them, directly or through ssh -L.`);
}

function connect() {
  events = new EventSource('/api/events');
  events.addEventListener('cluster', (event) => {
    heardAt = performance.now();
    show(JSON.parse(event.data));
    watchLink();
  });
}

/** Says how old the page is. The browser connects again by itself, but for an answer that was refused. */
function watchLink() {
  const silent = performance.now() - heardAt;
  const isStale = silent > STALE_MS;
  document.documentElement.classList.toggle('stale', isStale);
  $('link').dataset.state = isStale ? 'stale' : 'live';
  const seconds = Math.round(silent / 1000);
  tell($('link-text'), isStale ? `no update for ${seconds} s, reconnecting` : 'live');
  if (isStale) {
    // No verdict is better than an old one.
    document.title = 'Disconnected · Pickbox';
    if (lastVerdict !== null) tell($('verdict-text'), `This page was last updated ${seconds} s ago.`);
  }
  if (events.readyState === EventSource.CLOSED) connect();
}

connect();
setInterval(watchLink, 1000);
