const post = (send, path, json) => send(`/api/v1/${path}`, { method: "POST", json });

export default {
  async setup({ client }) {
    const login = client({ headers: { authorization: `Basic ${btoa("ann:only-a-test")}` } });
    const { sha1 } = await (await post(login, "users/ann/tokens", { name: "bench", scopes: ["all"] })).json();
    const ann = client({ headers: { authorization: `token ${sha1}` } });
    await post(ann, "user/repos", { name: "shop" });
    await post(ann, "repos/ann/shop/issues", { title: "first" });
    return { ann };
  },
  actions: { comment: ({ ann }) => post(ann, "repos/ann/shop/issues/1/comments", { body: "hello" }) },
  ignore: ["access_token", "notification"],
};
