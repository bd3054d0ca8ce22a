import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import { z } from "zod";
import { composeFiles } from "../../../docker/topologies.ts";
import { REDIS_IMAGE } from "../../../harness/redis/container.ts";
import { topologies } from "../../../harness/redis/topologies/shapes.ts";

const docker = resolve("docker");
const read = (...path: string[]) => readFileSync(join(docker, ...path), "utf8");
const duration = z.string().regex(/^(\d+(us|ms|s|m|h))+$/);
const text = z.string().min(1);

/** The subset of the Compose specification that the generated files use. Any other field is an error. */
const serviceSchema = z.strictObject({
  image: z.string().regex(/^[a-z0-9./-]+(:[\w.-]+)?$/),
  build: z.strictObject({ context: text, dockerfile: text }).optional(),
  command: z.array(text.or(z.literal(""))).optional(),
  entrypoint: z.array(text).optional(),
  environment: z.record(z.string(), z.string()).optional(),
  init: z.boolean().optional(),
  user: text.optional(),
  read_only: z.boolean().optional(),
  tmpfs: z.array(z.string().regex(/^\/\w+(:mode=0\d{3})?$/)).optional(),
  ports: z.array(z.string().regex(/^127\.0\.0\.1:\d{4,5}:\d{4,5}$/)).optional(),
  volumes: z
    .array(
      z.strictObject({
        type: z.literal("bind"),
        source: z.string().regex(/^\.[./\w-]*$/),
        target: z.string().regex(/^\/[\w/-]+$/),
        bind: z.strictObject({ create_host_path: z.boolean() }),
      }),
    )
    .optional(),
  profiles: z.array(text).optional(),
  restart: z.enum(["no", "always", "on-failure", "unless-stopped"]).optional(),
  stop_grace_period: duration.optional(),
  healthcheck: z
    .strictObject({
      test: z.tuple([z.literal("CMD")], z.string()),
      interval: duration,
      timeout: duration,
      retries: z.int(),
    })
    .optional(),
  depends_on: z.record(z.string(), z.strictObject({ condition: z.literal("service_healthy") })).optional(),
});
const composeSchema = z.strictObject({
  name: z.string().regex(/^[a-z0-9][a-z0-9_-]*$/),
  services: z.record(z.string().regex(/^[a-zA-Z0-9._-]+$/), serviceSchema),
  networks: z.record(z.string(), z.strictObject({})).optional(),
});

const files = readdirSync(join(docker, "compose"));
const compose = (file: string) => composeSchema.parse(parse(read("compose", file)));

test("each Redis topology has a generated Docker Compose file that is up to date", () => {
  const made = composeFiles();
  expect(Object.keys(made)).toEqual(topologies.map(({ name }) => `compose/${name}.yaml`));
  for (const [name, contents] of Object.entries(made)) {
    // To regenerate the files, run: node docker/write.ts
    expect(read(name)).toBe(contents);
  }
});

describe.each(files)("the Docker Compose file %s", (file) => {
  const { services } = compose(file);

  test("depends only on services that have a health check, and publishes no port twice", () => {
    const ports = Object.values(services).flatMap((service) => service.ports ?? []);
    expect(new Set(ports).size).toBe(ports.length);
    for (const { depends_on = {} } of Object.values(services)) {
      for (const name of Object.keys(depends_on)) expect(services[name]?.healthcheck).toBeDefined();
    }
  });

  test("runs Redis from the pinned image as an unprivileged user, with a read-only file system and data in tmpfs", () => {
    const servers = Object.values(services).filter(({ image }) => image !== "holdfast");
    expect(servers.length === 0).toBe(/sentinel|cluster/.test(file));
    for (const server of servers) {
      expect(server).toMatchObject({ image: REDIS_IMAGE, user: "redis", read_only: true });
      expect(server.tmpfs).toEqual(["/data:mode=0777"]);
    }
  });
});

test("Compose services that write results run as the results folder's owner, and never let Docker create that folder as root", () => {
  const writers = files.flatMap((file) => Object.values(compose(file).services).filter(({ volumes }) => volumes));
  expect(writers).toHaveLength(files.length);
  for (const { user, volumes } of writers) {
    // biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of Compose
    expect(user).toBe("${HOLDFAST_USER:-1000:1000}");
    expect(volumes).toMatchObject([{ target: "/work/harness-results", bind: { create_host_path: false } }]);
  }
  for (const file of files)
    expect(read("compose", file)).toContain("mkdir -p harness-results && export HOLDFAST_USER=");
});

const INSIDE = ["sentinel", "cluster"];

test.each(INSIDE)(
  "the Compose file %s.yaml starts only the harness, which runs that topology's Redis servers itself",
  (name) => {
    const { services } = compose(`${name}.yaml`);
    expect(Object.keys(services)).toEqual(["harness"]);
    expect(services.harness.command.slice(0, 3)).toEqual(["lock", "--topology", name]);
  },
);

describe.each(topologies.filter(({ name }) => !INSIDE.includes(name)))(
  "the Docker Compose file of the Redis topology $name",
  ({ name, nodes, clientNodes }) => {
    const { services } = compose(`${name}.yaml`);
    const confOf = (service: string) => services[service]?.environment?.REDIS_CONF?.replaceAll("$$", "$") ?? "";

    test("has as many Redis servers as the same topology without Docker", () => {
      const names = Object.keys(services);
      expect(names.filter((service) => service.startsWith("node-"))).toHaveLength(nodes);
    });

    test("passes the harness one --redis URL for each node that clients connect to", () => {
      const command = services.harness?.command ?? [];
      const urls = command.filter((_, index) => command[index - 1] === "--redis");
      expect(urls).toEqual(Array.from({ length: clientNodes }, (_, index) => `redis://node-${index + 1}:6379`));
    });

    test("disables Redis persistence, and makes any replicas follow node 1", () => {
      for (let number = 1; number <= nodes; number++) {
        expect(confOf(`node-${number}`)).toContain('save ""\nappendonly no\n');
        const follows = /^replicaof node-1 6379$/m.test(confOf(`node-${number}`));
        expect(follows).toBe(name === "replicated" && number > 1);
      }
    });
  },
);

describe("the Docker image", () => {
  const dockerfile = read("Dockerfile");
  const instructions = dockerfile
    .replaceAll(/\\\n\s*/g, "")
    .split("\n")
    .filter((line) => /^[A-Z]+ /.test(line));
  const last = (name: string) => instructions.findLast((line) => line.startsWith(`${name} `));

  test("is built in two stages, and runs as an unprivileged user", () => {
    expect(instructions.filter((line) => line.startsWith("FROM "))).toHaveLength(2);
    expect(last("USER")).toBe("USER node");
    expect(instructions.indexOf(last("USER")!)).toBeLessThan(instructions.indexOf(last("ENTRYPOINT")!));
    expect(dockerfile).toContain("node:26-slim");
    expect(dockerfile).not.toMatch(/:latest|^ADD /m);
  });

  test("forwards signals to the harness through tini, with ENTRYPOINT and CMD in exec form", () => {
    for (const name of ["ENTRYPOINT", "CMD"]) expect(() => JSON.parse(last(name)!.slice(name.length))).not.toThrow();
    expect(last("ENTRYPOINT")).toBe('ENTRYPOINT ["tini", "--", "harness"]');
  });

  test("has a build context that is an allowlist, which includes every file that the build reads", () => {
    const lines = read("Dockerfile.dockerignore").trim().split("\n");
    expect(lines[0]).toBe("*");
    const kept = lines.filter((line) => line.startsWith("!")).map((line) => line.slice(1));
    const { files: packed } = JSON.parse(readFileSync("package.json", "utf8")) as { files: string[] };
    const imported = [...readFileSync("build.mjs", "utf8").matchAll(/^import .* from "\.\/([^/"]+)/gm)].map(
      ([, folder]) => folder!,
    );
    expect(imported).toContain("build");
    const wanted = [
      ...packed.filter((file) => file !== "dist" && !file.startsWith("!")),
      ...imported,
      "build.mjs",
      "package-lock.json",
    ];
    for (const name of wanted) expect(kept).toContain(name);
  });

  test("installs the same optional package versions as devDependencies", () => {
    const { devDependencies } = JSON.parse(readFileSync("package.json", "utf8")) as {
      devDependencies: Record<string, string>;
    };
    const wanted = /ARG WITH="([^"]+)"/.exec(dockerfile)?.[1]?.split(" ") ?? [];
    expect(wanted.length).toBeGreaterThan(0);
    for (const one of wanted) {
      const [name = "", version] = one.split("@");
      expect(version).toBe(devDependencies[name]);
    }
  });
});

describe("the Kubernetes and CI examples", () => {
  test("the Kubernetes Indexed Job runs one shard per pod, and its shell waits for the harness to exit after a signal", () => {
    const job = parse(read("examples", "indexed-job.yaml"));
    const [container] = job.spec.template.spec.containers;
    const [script] = container.args as [string];
    expect(job).toMatchObject({ apiVersion: "batch/v1", kind: "Job", spec: { completionMode: "Indexed" } });
    expect(job.spec.parallelism).toBe(job.spec.completions);
    expect(script).toContain(`--shard $((JOB_COMPLETION_INDEX + 1))/${job.spec.completions} `);
    expect(script).toContain("--seed ");
    expect(container.command).toEqual(["tini", "-g", "--", "sh", "-c"]);
    expect(script).toMatch(/^trap : TERM INT; /);
  });

  test.each(["indexed-job.yaml", "agents-deployment.yaml"])(
    "%s uses an image that is already on the node instead of pulling it",
    (file) => {
      expect(parse(read("examples", file)).spec.template.spec.containers).toMatchObject([
        { imagePullPolicy: "IfNotPresent" },
      ]);
    },
  );

  test("the Deployment of agents reads its Redis URL from a Kubernetes secret", () => {
    const deployment = parse(read("examples", "agents-deployment.yaml"));
    const [container] = deployment.spec.template.spec.containers;
    expect(container.env[0]).toMatchObject({ name: "HARNESS_REDIS", valueFrom: { secretKeyRef: {} } });
    expect(deployment.spec.selector.matchLabels).toEqual(deployment.spec.template.metadata.labels);
  });

  test("the GitHub Actions matrix runs every shard once, and the merge job waits for all of them", () => {
    const workflow = parse(read("examples", "github-shards.yml"));
    const { part, whole } = workflow.jobs;
    const numbers: number[] = part.strategy.matrix.shard;
    expect(numbers).toEqual(numbers.map((_, index) => index + 1));
    const run = part.steps.find(({ run = "" }) => run.includes("converge")).run as string;
    expect(run).toContain(`--shard \${{ matrix.shard }}/${numbers.length}`);
    expect(whole.needs).toBe("part");
  });
});
