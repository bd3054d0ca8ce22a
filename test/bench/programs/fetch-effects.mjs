// Sends every request to the receiver of --effect-http.
const { fetch } = globalThis;
globalThis.fetch = (_url, request) => fetch(process.env.EFFECTS_URL, request);
