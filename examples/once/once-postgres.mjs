// Runs a piece of work once, with a marker in PostgreSQL. It needs only a pool of `pg` and schema.sql, so it fits any queue. Copy this file.
// A call still repeats if its worker dies, or its reply is lost, before the commit. Only an idempotency key prevents that.

/**
 * Returns `once(name, work)`. A second delivery waits for the first, and so uses up no attempt.
 * Rows that `work(signal, client)` writes with that client commit with the marker. The work holds one connection of the pool.
 * After `timeoutMs`, the signal aborts. Work that ignores the signal gets `graceMs` more.
 */
export function createOnce(pool, { timeoutMs = 15_000, graceMs = 5_000 } = {}) {
  return async function once(name, work) {
    const client = await pool.connect();
    // A connection that breaks during the work fails the commit. Without a listener, it would end the process.
    const ignore = () => {};
    client.on("error", ignore);
    let timer;
    try {
      await client.query("BEGIN");
      const { rowCount } = await client.query("INSERT INTO once (name) VALUES ($1) ON CONFLICT DO NOTHING", [name]);
      const expired = new Promise((_, reject) => {
        timer = setTimeout(reject, timeoutMs + graceMs, new Error(`${name} timed out`));
      });
      if (rowCount) await Promise.race([work(AbortSignal.timeout(timeoutMs), client), expired]);
      await client.query("COMMIT");
      client.off("error", ignore).release();
    } catch (error) {
      // Closing the connection rolls back, and keeps abandoned work from writing.
      client.release(true);
      throw error;
    } finally {
      clearTimeout(timer);
    }
  };
}
