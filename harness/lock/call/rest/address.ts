/** The clients that send Redis commands over HTTP. */
export const REDIS_REST_LIBRARIES = ["@upstash/redis", "@vercel/kv"];

/**
 * Placeholder credentials for Redis REST clients. No `.invalid` host resolves (RFC 6761), so a request that escapes
 * interception reaches no server.
 */
export const PLACEHOLDER_REST_CREDENTIALS = { url: "https://redis.invalid", token: "holdfast" } as const;

export const REDIS_REST_ENV = {
  UPSTASH_REDIS_REST_URL: PLACEHOLDER_REST_CREDENTIALS.url,
  UPSTASH_REDIS_REST_TOKEN: PLACEHOLDER_REST_CREDENTIALS.token,
  KV_REST_API_URL: PLACEHOLDER_REST_CREDENTIALS.url,
  KV_REST_API_TOKEN: PLACEHOLDER_REST_CREDENTIALS.token,
};

/** True if the URL belongs to a provider of the REST API, or to the server that one of its usual variables names. */
export function isRedisRestServer({ hostname, origin }: URL): boolean {
  const named = [PLACEHOLDER_REST_CREDENTIALS.url, process.env.UPSTASH_REDIS_REST_URL, process.env.KV_REST_API_URL];
  return (
    /\.(upstash\.io|kv\.vercel-storage\.com)$/.test(hostname) || named.some((url) => url?.replace(/\/$/, "") === origin)
  );
}
