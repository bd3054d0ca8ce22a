const post = (json) => ({ method: "POST", json });
export default {
  async setup({ client }) {
    const read = async (answer) => (await (await answer).json()).data;
    const as = (token) => client({ headers: { authorization: `Bearer ${token}` } });
    const { token } = await read(
      client()(
        "/admin/register-admin",
        post({ email: "ann@example.com", firstname: "Ann", password: "Only-a-test-1" }),
      ),
    );
    const { accessKey } = await read(
      as(token)("/admin/api-tokens", post({ name: "test", type: "full-access", lifespan: null })),
    );
    const send = as(accessKey);
    const { documentId } = await read(send("/api/articles", post({ data: { title: "Old", slug: "old" } })));
    return { send, article: `/api/articles/${documentId}` };
  },
  actions: {
    create: ({ send }) => send("/api/articles", post({ data: { title: "New", slug: "new" } })),
    edit: ({ send, article }) => send(article, { method: "PUT", json: { data: { title: "Edited" } } }),
    remove: ({ send, article }) => send(article, { method: "DELETE" }),
  },
};
