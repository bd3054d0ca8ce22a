const log = [];

export async function handle(request) {
  if (request.method === "GET") return Response.json(log.slice(Number(new URL(request.url).searchParams.get("since"))));
  // A client sends a change again if the response was lost.
  for (const change of await request.json()) if (!log.some(({ id }) => id === change.id)) log.push(change);
  return new Response(null, { status: 204 });
}
