const post = (json) => ({ method: "POST", json });
export default {
  async setup({ client }) {
    const send = client({ headers: { authorization: "Bearer test-token" } });
    const { data } = await (await send("/folders", post({ name: "old" }))).json();
    return { send, folder: `/folders/${data.id}` };
  },
  actions: {
    rename: ({ send, folder }) => send(folder, { method: "PATCH", json: { name: "new" } }),
    translate: ({ send }) => send("/translations", post({ language: "de-DE", key: "cart", value: "Korb" })),
    settings: ({ send }) => send("/settings", { method: "PATCH", json: { project_name: "Shop" } }),
  },
};
