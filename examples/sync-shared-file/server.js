// A stub of a file store with conditional writes, such as WebDAV or S3.
let content = "[]";
let version = 1;

export async function handle(request) {
  const body = await request.text();
  const etag = `"${version}"`;
  if (request.method === "GET") return new Response(content, { headers: { etag } });
  if ((request.headers.get("if-match") ?? etag) !== etag) return new Response(null, { status: 412 });
  content = body;
  version++;
  return new Response(null, { status: 204 });
}
