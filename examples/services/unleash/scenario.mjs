const post = (json) => ({ method: "POST", json });
const FLAGS = "/api/admin/projects/default/features";
export default {
  async setup({ client }) {
    await client()(FLAGS, post({ name: "old" }));
    return client();
  },
  actions: {
    create: (send) => send(FLAGS, post({ name: "new" })),
    enable: (send) => send(`${FLAGS}/old/environments/development/on`, post({})),
    tag: (send) => send("/api/admin/features/old/tags", post({ type: "simple", value: "shop" })),
  },
};
