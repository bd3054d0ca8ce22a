const post = (json) => ({ method: "POST", json });
export default {
  async setup({ client }) {
    const call = (name, json) => client()(`/api/2.0/mlflow/${name}`, post(json));
    const { run } = await (await call("runs/create", { experiment_id: "0" })).json();
    await call("registered-models/create", { name: "prices" });
    return { call, run_id: run.info.run_id };
  },
  actions: {
    metric: ({ call, run_id }) => call("runs/log-metric", { run_id, key: "loss", value: 0.5, timestamp: Date.now() }),
    tag: ({ call, run_id }) => call("runs/set-tag", { run_id, key: "team", value: "shop" }),
    version: ({ call, run_id }) =>
      call("model-versions/create", { name: "prices", source: `runs:/${run_id}/model`, run_id }),
  },
};
