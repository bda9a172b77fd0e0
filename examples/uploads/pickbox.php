<?php

/**
 * Returns when a file or directory in the folder is on all hosts.
 *
 * If a host is down or too slow, it logs that and returns: the file is safe, and that host gets it later.
 *
 * @param string $path an absolute path
 * @throws RuntimeException if the file is not stored on a majority of the hosts
 */
function pickbox_publish(string $path): void
{
    $index = pickbox_run('flush', $path);
    try {
        pickbox_run('wait', '--all', $index, $path);
    } catch (RuntimeException $error) {
        error_log($error->getMessage());
    }
}

/** Runs `pickbox` without a shell, and returns its output. */
function pickbox_run(string ...$words): string
{
    $streams = [['file', '/dev/null', 'r'], ['pipe', 'w'], ['pipe', 'w']];
    $process = proc_open(['/usr/bin/pickbox', ...$words], $streams, $pipes);
    if ($process === false) {
        throw new RuntimeException('cannot start pickbox');
    }
    $output = stream_get_contents($pipes[1]);
    $errors = stream_get_contents($pipes[2]);
    if (proc_close($process) !== 0) {
        throw new RuntimeException("pickbox $words[0] failed: $errors");
    }
    return trim($output);
}
