// All files of a hold or of a pinned cut, one page at a time.

import { go, here, link } from '../address.js';
import { get } from '../api.js';
import { form, later, make, note, notice, titleBar } from '../dom.js';
import { counted, number, pathText } from '../text.js';

/** @param {{hold: string, name: string}} place `name` is the text that is searched for. @param {number} skip */
async function listing(place, skip) {
  /** @type {HeldPage} */
  const { paths, count, page_size: size } = await get('held', { ...place, skip });
  if (count === 0) return [notice(place.name ? 'No held path contains this text.' : 'This hold has no files.')];
  if (paths.length === 0) return [notice(`The list has only ${counted(count, 'file')}. `, link('First page', 'held', place))];
  const end = skip + paths.length;
  const pager = () => titleBar(
    note(paths.length < count && `${number(skip + 1)} to ${number(end)} of `, counted(count, 'file')),
    skip > 0 && link('Previous page', 'held', { ...place, skip: Math.max(0, skip - size) }),
    end < count && link('Next page', 'held', { ...place, skip: end }),
    end < count && link('Last page', 'held', { ...place, skip: Math.floor((count - 1) / size) * size }),
  );
  const items = paths.map(pathText).map((path) => make('li', {}, link(path, 'file', { path })));
  return [pager(), make('ul', { id: 'held-files', class: 'card lines' }, ...items), paths.length < count && pager()];
}

/** @returns {View} */
export function heldView() {
  const { text, index } = here();
  const place = { hold: text('hold'), name: text('name') };
  const search = make('input', { id: 'search', type: 'search', value: place.name, placeholder: 'Search by path', 'aria-label': 'Search by path' });
  const bar = titleBar(
    make('h1', {}, link('Decisions', 'decisions'), ` / Files of ${place.hold}`),
    form(() => go('held', { ...place, name: search.value }), search, make('button', {}, 'Search')),
  );
  return { parts: [bar, later(listing(place, index('skip') ?? 0))] };
}
