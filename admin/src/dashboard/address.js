// The address of a view: `#/VIEW?folder=ID&...`. It names the cluster, so it means the same on each of its hosts.

import { encode, folder } from './api.js';
import { make } from './dom.js';
import { baseName, folderPath } from './text.js';

/** The view that the browser's address names, and its fields. */
export function here() {
  const [view, query] = location.hash.slice(2).split('?');
  const fields = new URLSearchParams(query);
  /** @param {string} name */
  const text = (name) => fields.get(name) ?? '';
  /** @param {string} name */
  const index = (name) => (/^\d+$/.test(text(name)) ? Number(text(name)) : null);
  return { view, text, index };
}

/** @param {Folder} of */
export const folderId = (of) => of.status.cluster_id.slice(0, 8);
/** @param {string} view @param {Fields} fields */
export const address = (view, fields = {}) => `#/${view}?${encode({ folder: fields.folder ?? folderId(folder()), ...fields })}`;
/** @param {string} text @param {string} view @param {Fields} fields */
export const link = (text, view, fields = {}) => make('a', { href: address(view, fields) }, text);
/** @param {string} view @param {Fields} fields */
export const go = (view, fields) => location.assign(address(view, fields));
/** Builds the present view again. */
export const reopen = () => dispatchEvent(new HashChangeEvent('hashchange'));

/** A path as a heading, with a link to each directory above it. @param {string} path @param {?number} at */
export function breadcrumbs(path, at) {
  const names = [baseName(folderPath(folder().status)), ...path.split('/').filter(Boolean)];
  const above = names.slice(0, -1).flatMap((name, depth) => [link(name, 'files', { path: names.slice(1, depth + 1).join('/'), at }), ' / ']);
  return make('h1', {}, ...above, names.at(-1));
}
