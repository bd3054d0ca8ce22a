const post = (json) => ({ method: "POST", json });
export default {
  async setup({ client }) {
    const send = client({ headers: { authorization: `Basic ${btoa("admin:admin")}` } });
    await send("/projects.json", post({ project: { name: "Shop", identifier: "shop" } }));
    await send("/issues.json", post({ issue: { project_id: "shop", subject: "first" } }));
    return send;
  },
  actions: {
    close: (send) => send("/issues/1.json", { method: "PUT", json: { issue: { status_id: 5 } } }),
    watch: (send) => send("/issues/1/watchers.json", post({ user_id: 1 })),
    version: (send) => send("/projects/shop/versions.json", post({ version: { name: "1.0" } })),
  },
};
