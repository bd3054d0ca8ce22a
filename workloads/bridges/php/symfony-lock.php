<?php
// This autoloader path is for Debian's php-symfony-lock package. With Composer, require vendor/autoload.php instead.
require 'Symfony/Component/Lock/autoload.php';

use Symfony\Component\Lock\{LockFactory, Store\RedisStore};

function connect(): Redis
{
    $url = parse_url(getenv('REDIS_URL'));
    $redis = new Redis();
    $redis->connect(($url['scheme'] === 'rediss' ? 'tls://' : '') . $url['host'], $url['port']);
    if (isset($url['pass'])) $redis->auth(array_map('rawurldecode', [$url['user'] ?: 'default', $url['pass']]));
    if ($url['path'] !== '/0') $redis->select((int) substr($url['path'], 1));
    return $redis;
}

function with_lock(string $name, int $ttlMs, callable $work): void
{
    static $redis, $factory;
    // Reconnect explicitly, because a phpredis client that has lost its server stays disconnected.
    if (!$redis?->isConnected()) $factory = new LockFactory(new RedisStore($redis = connect()));
    $lock = $factory->createLock($name, $ttlMs / 1000, autoRelease: false);
    if (!$lock->acquire()) return;
    try {
        $work();
    } finally {
        $lock->release();
    }
}
