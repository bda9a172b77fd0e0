// The hooks of all hosts: how each is now, and then how it did before.

import { badge, titledTable } from '../dom.js';
import { counted, scope, time } from '../text.js';

/** @type {Record<string, string>} */
const PROBLEMS = {
  'hook-missing': 'missing',
  'hook-stopped': 'stopped',
  'hook-looping': 'looping',
  'hook-invalid': 'invalid',
  'hook-link-broken': 'broken link',
};

/** @param {Host} node @param {Hook} hook @param {Problem} [problem] */
function hookState(node, { state, runs, failure }, problem) {
  if (node.reached !== 'yes') return badge('unknown');
  // A hook that was added again counts as missing until its first success.
  if (problem?.kind === 'hook-missing' && state !== 'stopped') return failure ? badge('failed', 'bad') : badge(state, 'warn');
  if (problem) return badge(PROBLEMS[problem.kind] ?? 'failed', 'bad');
  return state === 'idle' && runs > 0 ? badge('OK', 'ok') : badge(state);
}

/** @param {Hook} hook */
function lastRun({ last_run_ms: ms, failure }) {
  if (!ms) return '–';
  // A failure with the count 0 is one of the hook's file, and says nothing about the run.
  if (failure?.count === 0) return time(ms);
  return `${failure ? 'failed' : 'succeeded'} ${time(ms)}`;
}

/** @param {Hook} hook */
function pastRuns({ runs, failures, failure }) {
  if (runs === 0) return '–';
  return counted(runs, 'run') + (failures > 0 ? `, ${counted(failures, failure ? 'failure' : 'earlier failure')}` : '');
}

/** The hooks with a problem come first. @param {Status} status */
export function hooksTable({ nodes, reasons }) {
  const all = nodes.flatMap((node) => (node.hooks ?? []).map((hook) => {
    const problem = reasons.find((it) => !it.is_mirror && it.node_id === node.node_id && it.hook === hook.name);
    return { node, hook, problem };
  }));
  all.sort((one, other) => Number(!one.problem) - Number(!other.problem));
  const rows = all.map(({ node, hook, problem }) => [
    hook.name,
    node.node_id,
    hookState(node, hook, problem),
    hook.trigger === 'status' ? 'the status' : scope(hook.path),
    lastRun(hook),
    pastRuns(hook),
  ]);
  return titledTable('Hooks', { Hook: 'name', Host: '', State: '', Watches: 'long labelled', 'Last run': 'labelled', History: 'figure sub labelled' }, rows);
}
