<?php
// Lets Holdfast call with_lock($name, $ttlMs, $work) in the file named on the command line. Each call runs in its own fiber (PHP 8.1).
// Fibers switch only within $work. So the lock must not block on a key, because its holder may be in this process.
namespace HoldfastBridge;

final class JobFailed extends \RuntimeException {}

function report(mixed ...$words): void
{
    fwrite(STDOUT, json_encode($words, JSON_INVALID_UTF8_SUBSTITUTE) . "\n");
}

function run(int $call, string $name, int $ttlMs): void
{
    $work = function () use ($call, &$sinceNs): void {
        report('work', $call, hrtime(true) - $sinceNs);
        $failure = \Fiber::suspend();
        $sinceNs = hrtime(true);
        if ($failure !== null) throw new JobFailed($failure);
    };
    $error = null;
    $sinceNs = hrtime(true);
    try {
        \with_lock($name, $ttlMs, $work);
    } catch (\Throwable $thrown) {
        $error = ($thrown instanceof JobFailed ? '' : $thrown::class . ': ') . $thrown->getMessage();
    }
    report('over', $call, hrtime(true) - $sinceNs, $error);
}

function serve(): void
{
    // Disable the read timeout on stdin. Otherwise PHP stops waiting for Holdfast's next message after default_socket_timeout.
    stream_set_timeout(STDIN, -1);
    report('ready');
    $fibers = [];
    while (($line = fgets(STDIN)) !== false) {
        $words = json_decode($line);
        [$step, $call] = $words;
        if ($step === 'run') ($fibers[$call] = new \Fiber(run(...)))->start($call, $words[2], $words[3]);
        else $fibers[$call]->resume($words[2]);
        if ($fibers[$call]->isTerminated()) unset($fibers[$call]);
    }
}

function refuse(string $reason): never
{
    fwrite(STDERR, "$reason\n");
    exit(1);
}

// Redirect the lock's own output to stderr, because stdout carries the messages to Holdfast.
ini_set('display_errors', 'stderr');
ob_start(function (string $text): string {
    fwrite(STDERR, $text);
    return '';
}, 1);
try {
    require $argv[1];
} catch (\Throwable $thrown) {
    refuse($thrown::class . ': ' . $thrown->getMessage());
}
if (!function_exists('with_lock')) refuse('it must define with_lock($name, $ttlMs, $work)');
serve();
