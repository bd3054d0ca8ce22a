const post = (json) => ({ method: "POST", json });
const REPO = "/api/v1/repos/ann/shop";
export default {
  async setup({ client }) {
    const login = client({ headers: { authorization: `Basic ${btoa("ann:only-a-test")}` } });
    const { sha1 } = await (await login("/api/v1/users/ann/tokens", post({ name: "t", scopes: ["all"] }))).json();
    const ann = client({ headers: { authorization: `token ${sha1}` } });
    await ann("/api/v1/user/repos", post({ name: "shop" }));
    await ann(`${REPO}/issues`, post({ title: "first" }));
    return ann;
  },
  actions: {
    topic: (ann) => ann(`${REPO}/topics/books`, { method: "PUT" }),
    time: (ann) => ann(`${REPO}/issues/1/times`, post({ time: 60 })),
    stopwatch: (ann) => ann(`${REPO}/issues/1/stopwatch/start`, post()),
  },
};
