const post = (json) => ({ method: "POST", json });
const workflow = (name) => ({ name, nodes: [], connections: {}, active: false });
export default {
  async setup({ client }) {
    const send = client();
    await send(
      "/rest/owner/setup",
      post({ email: "ann@example.com", firstName: "Ann", lastName: "Lee", password: "Only-a-test-1" }),
    );
    const { data } = await (await send("/rest/workflows", post(workflow("old")))).json();
    return { send, id: data.id };
  },
  actions: {
    create: ({ send }) => send("/rest/workflows", post(workflow("new"))),
    archive: ({ send, id }) => send(`/rest/workflows/${id}/archive`, post()),
    tag: ({ send }) => send("/rest/tags", post({ name: "shop" })),
  },
};
