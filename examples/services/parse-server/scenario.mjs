const post = (json) => ({ method: "POST", json });
export default {
  async setup({ client }) {
    const send = client({ headers: { "x-parse-application-id": "shop" } });
    const { objectId } = await (await send("/parse/classes/Item", post({ tags: ["old"] }))).json();
    await send("/parse/users", post({ username: "ann", password: "only-a-test" }));
    return { send, item: `/parse/classes/Item/${objectId}` };
  },
  actions: {
    signUp: ({ send }) => send("/parse/users", post({ username: "bob", password: "only-a-test" })),
    tag: ({ send, item }) => send(item, { method: "PUT", json: { tags: { __op: "AddUnique", objects: ["new"] } } }),
    remove: ({ send, item }) => send(item, { method: "DELETE" }),
  },
};
