// How to add a host. The page only shows the commands: a token is a secret, and the setup needs root.

import { folder, folderWord } from '../api.js';
import { commandBox, disclosure, make, note } from '../dom.js';

/** @param {string} title @param {string[]} onMember @param {string} files @param {string} onNewHost */
function way(title, onMember, files, onNewHost) {
  return make(
    'div',
    { class: 'card' },
    make('h3', {}, title),
    note(`1. As root on ${folder().status.node_id}, outside the folder:`),
    ...onMember.map(commandBox),
    note(`2. Copy ${files} to the new host, and run as root there:`),
    commandBox(onNewHost),
  );
}

function steps() {
  const whole = way(
    `A host like ${folder().status.node_id}, with its folders, hooks and services`,
    ['pickbox host save -o host.toml --archive files.tar', 'pickbox token create --all-folders -o tokens'],
    'the three files',
    'tar -xf files.tar -C / && pickbox host apply host.toml --token-file tokens',
  );
  const single = way('Only this folder', [`pickbox token create --folder ${folderWord()} -o token`], 'the file', `pickbox setup ${folderWord()} --token-file token`);
  single.append(note('If that host has another folder already, add ', make('code', {}, '--name NAME'), '.'));
  const first = make('p', {}, 'Install Pickbox on the new host, and open each folder’s TCP port (8001 by default) between it and the others. Keep the tokens secret.');
  return make('div', { id: 'joining', class: 'stack' }, first, make('div', { class: 'pair' }, whole, single));
}

export const joiningHelp = () => disclosure(['Add a host'], steps, false);
