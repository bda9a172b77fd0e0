// All folders of this host.

import { address, folderId } from '../address.js';
import { totals } from '../api.js';
import { badge, facts, make, note, notice, row, withCommands } from '../dom.js';
import { bytes, counted, folderPath, number, verdict } from '../text.js';
import { problemSummary } from './problems.js';
import { briefs } from './services.js';

/** The figures of a folder. @param {Folder} folder */
export function folderFigures(folder) {
  const { nodes, mirrors = [], conflicts } = folder.status;
  const counts = totals(folder);
  const figures = {
    Files: number(counts?.files),
    Size: bytes(counts?.bytes) || '–',
    Hosts: `${nodes.filter((node) => node.reached === 'yes').length} of ${nodes.length}`,
    Mirrors: number(mirrors.length),
    Hooks: number(nodes.flatMap((node) => node.hooks ?? []).length),
    Conflicts: number(conflicts),
  };
  return facts(figures, 'totals');
}

/** @param {Folder} folder */
function card(folder) {
  const { status } = folder;
  const [reason, ...others] = status.reasons;
  const more = others.length > 0 ? ` (and ${counted(others.length, 'more problem')})` : '';
  const about = make(
    'div',
    {},
    row(make('h2', {}, folderPath(status)), badge(...verdict(status))),
    ...briefs(folder, 'brief', (it) => [it.text, it.maintenance_until_ms !== null && ', in maintenance']),
    note(reason ? `${reason.node_id}: ${problemSummary(reason)}${more}` : `On ${status.nodes.map((node) => node.node_id).join(', ')}`),
  );
  return make('a', { class: 'card folder', href: address('overview', { folder: folderId(folder) }) }, about, folderFigures(folder));
}

/** @param {Folder[]} folders @param {string[]} silent The daemons without a status, each with the reason. */
export function folderCards(folders, silent) {
  const sorted = [...folders].sort((one, other) => folderPath(one.status).localeCompare(folderPath(other.status)));
  return [
    make('h1', {}, 'Folders on this host'),
    ...sorted.map(card),
    ...silent.map((why) => notice('No status from the daemon at ', ...withCommands(why))),
    note('A folder is listed while its daemon is running.'),
  ];
}
