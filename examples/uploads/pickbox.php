<?php

/**
 * Waits until a file or directory in the folder is on all hosts, for at most 10 s.
 *
 * A failure is logged and does not fail the upload: the file stays on this host, and the others get it later.
 *
 * @param string $path an absolute path
 * @return bool false if a host lacks the file, for example because it is down. This host may then have the only copy.
 */
function pickbox_publish(string $path): bool
{
    $streams = [['file', '/dev/null', 'r'], ['file', '/dev/null', 'w'], ['pipe', 'w']];
    // With an array, no shell is involved.
    $process = proc_open(['/usr/bin/pickbox', 'sync', '--timeout=10s', $path], $streams, $pipes);
    if ($process === false) {
        error_log('cannot start pickbox');
        return false;
    }
    $errors = stream_get_contents($pipes[2]);
    if (proc_close($process) !== 0) {
        error_log("$path is not on all hosts yet: $errors");
        return false;
    }
    return true;
}
