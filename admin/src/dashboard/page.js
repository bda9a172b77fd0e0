// The frame of the dashboard: it chooses the folder and the view by the address, and keeps the status current.

import { address, folderId, here, link, reopen } from './address.js';
import { choose, get, hostFolders } from './api.js';
import { badge, byId, failure, fill, make, note, notice, refill } from './dom.js';
import { baseName, duration, folderPath, number, sum, verdict } from './text.js';
import { compareView } from './views/compare.js';
import { decisionsView } from './views/decisions.js';
import { fileView } from './views/file.js';
import { filesView } from './views/files.js';
import { folderCards } from './views/folders.js';
import { heldView } from './views/held.js';
import { overviewView } from './views/overview.js';
import { serviceView } from './views/service.js';
import { withdrawStates } from './views/services.js';
import { timelineView } from './views/timeline.js';

const POLL_MS = 1000;
/** Without news for so long the page may be wrong, and says so. */
const STALE_MS = 5000;
const TABS = { overview: 'Overview', files: 'Files', timeline: 'Timeline', decisions: 'Decisions' };
/** @type {Record<string, {tab: string, open: () => View | Promise<View>} | undefined>} */
const VIEWS = {
  overview: { tab: 'overview', open: overviewView },
  service: { tab: 'overview', open: serviceView },
  files: { tab: 'files', open: filesView },
  file: { tab: 'files', open: fileView },
  compare: { tab: 'files', open: compareView },
  timeline: { tab: 'timeline', open: timelineView },
  decisions: { tab: 'decisions', open: decisionsView },
  held: { tab: 'decisions', open: heldView },
};

/** @type {?Folder} */
let shown = null;
/** @type {?View} */
let view = null;
/** Counts the changes of the address, so that a late answer does not replace a newer view. */
let visit = 0;
let heardAt = performance.now();

/** @param {Folder} folder */
function rightsText({ rights, rights_max: limit }) {
  if (rights === 'full') return null;
  if (limit === rights) return 'The daemon that serves this page lacks full rights in this folder. To work in it, give the folder a dashboard-port of its own, and open that port.';
  if (rights === 'read') return 'You may read this folder. Only root, the daemon’s user and the folder’s admin group may change it.';
  return 'File names and actions are hidden. Open this page as root, as the daemon’s user or as a user in the folder’s reader or admin group, directly or through ssh -L.';
}

/** @param {?Folder} folder */
function showFrame(folder) {
  shown = folder;
  choose(folder);
  byId('tabs').hidden = byId('place').hidden = !folder;
  const limits = folder && rightsText(folder);
  refill(byId('rights'), limits && notice(limits));
  if (!folder) {
    document.title = 'Pickbox';
    return;
  }
  const { status } = folder;
  const waiting = status.conflicts + sum(status.nodes.map((node) => node.holds?.length ?? 0)) + sum((status.writers ?? []).map((it) => it.pinned_cuts?.length ?? 0));
  const tabs = Object.entries(TABS).slice(0, folder.rights === 'none' ? 1 : undefined).map(([name, label]) => {
    const count = name === 'decisions' && waiting > 0 && badge(number(waiting), 'warn');
    return make('a', { href: address(name), 'aria-current': VIEWS[here().view]?.tab === name && 'page' }, label, count);
  });
  refill(byId('tabs'), ...tabs);
  refill(byId('folder-path'), folderPath(status));
  refill(byId('seen-by'), status.node_id);
  refill(byId('state'), badge(...verdict(status)));
  refill(byId('version'), `Pickbox ${status.version}`);
  document.title = `${verdict(status)[0]} · ${baseName(folderPath(status))} · Pickbox`;
}

/** The folder of the address with a new status, or else all folders. Another folder never takes its place. */
async function findFolder() {
  const id = here().text('folder');
  /** @type {?Folder} */
  const same = shown && folderId(shown) === id ? await get('status').catch(() => null) : null;
  const host = same && folderId(same) === id ? { folders: [same], silent: [] } : await hostFolders();
  return { ...host, id, folder: host.folders.find((it) => folderId(it) === id) ?? null };
}

/** @param {Folder} folder @param {number} turn */
async function openView(folder, turn) {
  const open = (folder.rights !== 'none' && VIEWS[here().view]?.open) || overviewView;
  const opened = await Promise.resolve(open()).catch((error) => ({ parts: [failure(error), link('Show the files as they are now', 'files')] }));
  if (turn !== visit) return;
  const focused = document.activeElement?.id;
  view = opened;
  fill(byId('view'), ...view.parts);
  view.update?.(folder.status);
  byId('view').removeAttribute('aria-busy');
  if (turn > 0 && document.activeElement === document.body) ((focused && byId(focused)) || byId('main')).focus();
}

async function refresh() {
  const turn = visit;
  const found = await findFolder().catch(() => null);
  if (!found || turn !== visit) return;
  const { id, folder, folders, silent } = found;
  heardAt = performance.now();
  if (!here().view && folders.length === 1 && silent.length === 0) {
    return location.replace(address('overview', { folder: folderId(folders[0]) }));
  }
  if (folder?.daemon !== shown?.daemon || folder?.rights !== shown?.rights) view = null;
  showFrame(folder);
  showLink();
  if (!folder) {
    const missing = id && failure(`No daemon of the folder ${id} answers on this host. The page continues when one does.`);
    refill(byId('view'), missing, ...folderCards(folders, silent));
    byId('view').removeAttribute('aria-busy');
  } else if (view) {
    view.update?.(folder.status);
  } else {
    view = { parts: [] };
    openView(folder, turn);
  }
}

/** Says how old the page is. */
function showLink() {
  const silence = performance.now() - heardAt;
  const isStale = silence > STALE_MS;
  document.documentElement.classList.toggle('stale', isStale);
  byId('link').dataset.state = isStale ? 'stale' : 'live';
  refill(byId('link-text'), isStale ? `no update for ${duration(silence)}, reconnecting` : 'live');
  if (isStale) {
    // No verdict is better than an old one.
    document.title = 'Disconnected · Pickbox';
    refill(byId('state'), badge('Disconnected', 'bad'));
    withdrawStates();
  }
}

/** A browser slows the timers of a hidden tab, so silence counts only while a request is open or has failed. */
function poll() {
  const watch = setInterval(showLink, POLL_MS);
  refresh().finally(() => {
    clearInterval(watch);
    showLink();
    setTimeout(poll, POLL_MS);
  });
}

addEventListener('hashchange', () => {
  visit += 1;
  view = null;
  document.querySelector('dialog')?.close();
  // The buttons of one folder must be gone before requests go to another.
  if (shown && folderId(shown) !== here().text('folder')) fill(byId('view'), note('Loading…'));
  byId('view').setAttribute('aria-busy', 'true');
  refresh();
});
byId('tabs').addEventListener('click', ({ target }) => target instanceof HTMLAnchorElement && target.href === location.href && reopen());
byId('skip').addEventListener('click', () => byId('main').focus());
poll();
