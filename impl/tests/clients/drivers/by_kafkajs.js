// Drives kafkajs, whose only built-in codec is gzip. The requests are described in ../driver.rs.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout } = require("node:timers/promises");
const { CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require("kafkajs");

/** @typedef {{partition: number, key: string, value: string, headers: string[][]}} Sent */

const { KLOG_CA } = process.env;
const login = KLOG_CA && {
  ssl: { ca: [readFileSync(KLOG_CA)] },
  sasl: { mechanism: "scram-sha-256", username: "app", password: "app secret" },
};
const kafka = new Kafka({ brokers: process.argv[2].split(","), logLevel: logLevel.ERROR, ...login });
const [admin, producer] = [kafka.admin(), kafka.producer({ idempotent: true })];
const type = ConfigResourceTypes.TOPIC;

/** Consumed records that the test has not requested yet. @type {unknown[] | undefined} */
let read;

/** @param {string} topic @param {unknown[]} into */
async function subscribe(topic, into) {
  // Keep the timeouts short: kafkajs uses up all its retries on a dead coordinator before it
  // rejoins the group as a new member.
  const quick = { maxWaitTimeInMs: 500, sessionTimeout: 8000, retry: { maxRetryTime: 300 } };
  const consumer = kafka.consumer({ groupId: topic, ...quick });
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    async eachMessage({ partition, message }) {
      const [key, value] = [message.key, message.value].map(String);
      const headers = Object.entries(message.headers ?? {}).map((it) => it.map(String));
      into.push([Number(message.offset), { partition, key, value, headers }]);
    },
  });
}

/** @type {Record<string, (topic: string, first: string, second: never) => Promise<unknown>>} */
const requests = {
  async create(topic, name, value) {
    const configEntries = [{ name, value }];
    await admin.createTopics({
      topics: [{ topic, numPartitions: 3, replicationFactor: 3, configEntries }],
    });
  },
  delete: (topic) => admin.deleteTopics({ topics: [topic] }),
  topics: () => admin.listTopics(),
  async describe(topic) {
    const { topics } = await admin.fetchTopicMetadata({ topics: [topic] });
    return topics[0].partitions.map((it) => [it.leader, it.isr.length]);
  },
  async alter(topic, name, value) {
    const resources = [{ type, name: topic, configEntries: [{ name, value }] }];
    await admin.alterConfigs({ resources, validateOnly: false });
  },
  async setting(topic, name) {
    const resources = [{ type, name: topic, configNames: [name] }];
    const found = await admin.describeConfigs({ resources, includeSynonyms: false });
    return found.resources[0].configEntries[0].configValue;
  },
  async produce(topic, codec, /** @type {Sent[]} */ records) {
    const compression = codec === "gzip" ? CompressionTypes.GZIP : CompressionTypes.None;
    const messages = records.map((it) => ({ ...it, headers: Object.fromEntries(it.headers) }));
    // Send to each partition separately. When kafkajs retries a send, it skips the brokers that
    // have responded. If such a broker has since taken over another partition, the send succeeds
    // without writing that partition's records.
    const sent = [0, 1, 2].map((partition) => {
      const some = messages.filter((it) => it.partition === partition);
      return producer.send({ topic, acks: -1, compression, messages: some });
    });
    const batches = (await Promise.all(sent)).flat();
    const next = Object.fromEntries(batches.map((it) => [it.partition, Number(it.baseOffset)]));
    return records.map((it) => next[it.partition]++);
  },
  async consume(topic, count) {
    if (!read) {
      read = [];
      await subscribe(topic, read);
    }
    while (read.length < Number(count)) await setTimeout(20);
    return read.splice(0, Number(count));
  },
};

async function serve() {
  await Promise.all([admin.connect(), producer.connect()]);
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, topic, first, second] = JSON.parse(line);
    const answer = await requests[name](topic, first, /** @type {never} */ (second));
    console.log(JSON.stringify({ answer: answer ?? null }));
  }
  process.exit();
}

serve();
