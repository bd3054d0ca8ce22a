export default {
  async setup({ client }) {
    const send = client();
    const call = (fields) =>
      send("/api.php", { method: "POST", body: new URLSearchParams({ format: "json", ...fields }) });
    const getTokens = async (type) =>
      (await (await call({ action: "query", meta: "tokens", type })).json()).query.tokens;
    await call({
      action: "login",
      lgname: "Ann",
      lgpassword: "only-a-test-1",
      lgtoken: (await getTokens("login")).logintoken,
    });
    const { csrftoken: token, watchtoken } = await getTokens("csrf|watch");
    await call({ action: "edit", title: "Shop", text: "Tea", watchlist: "nochange", token });
    return { call, token, watchtoken };
  },
  ignore: ["mediawiki.job", "mediawiki.objectcache"],
  actions: {
    edit: ({ call, token }) => call({ action: "edit", title: "Shop", text: "Coffee", watchlist: "nochange", token }),
    watch: ({ call, watchtoken }) => call({ action: "watch", titles: "Shop", token: watchtoken }),
    option: ({ call, token }) => call({ action: "options", change: "rcdays=3", token }),
  },
};
