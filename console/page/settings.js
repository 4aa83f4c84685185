// The Settings tab of a table. If the request for one setting fails, its error is shown instead of the value.

import { callsIn } from "./api.js";
import { h, stackingTable } from "./dom.js";
import { vectorText } from "./expressions.js";
import { bytes, count, errorText, listed, moment, plural } from "./format.js";
import { pagesOf } from "./paging.js";
import { cell } from "./panel.js";

const INDEXES = ["Name", "Type", "Partition key", "Sort key", "Projection", "Capacity", "Status"].map((text) => ({
  text,
}));
const VECTOR_INDEXES = ["Name", "Vector", "Partition key", "Filters", "Projection", "Status"].map((text) => ({ text }));
const KEY_TYPES = { S: "string", N: "number", B: "binary" };

const words = (constant) => constant.toLowerCase().replaceAll("_", " ");
const facts = (pairs) =>
  h(
    "dl",
    {},
    pairs.flatMap(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]),
  );
const none = (text) => h("p", { class: "more" }, text);
const failed = (error) => h("span", { class: "error" }, errorText(error));
const isOnDemand = (table) => table.BillingModeSummary?.BillingMode === "PAY_PER_REQUEST";

// The key or filter attributes of `source`, which is the table or one of its indexes.
function keyText(table, source, role) {
  const typeOf = (name) =>
    KEY_TYPES[table.AttributeDefinitions.find((one) => one.AttributeName === name).AttributeType];
  const elements = (source.KeySchema ?? source.SearchSchema ?? []).filter(
    (one) => (one.KeyType ?? one.SearchSchemaElementType) === role,
  );
  return elements.map(({ AttributeName: name }) => `${name} (${typeOf(name)})`).join(", ") || "none";
}

function capacityText(table, { ProvisionedThroughput: units, OnDemandThroughput: limits }) {
  if (!isOnDemand(table))
    return `provisioned, ${count(units.ReadCapacityUnits)} RCU and ${count(units.WriteCapacityUnits)} WCU`;
  const set = [
    [limits?.MaxReadRequestUnits, "read unit"],
    [limits?.MaxWriteRequestUnits, "write unit"],
  ].filter(([limit]) => limit > 0);
  return set.length
    ? `on demand, at most ${listed(set.map(([limit, unit]) => plural(limit, unit)))} per second`
    : "on demand";
}

function encryptionText({ SSEDescription: encryption }) {
  if (!encryption) return "default (no KMS key)";
  const lostAtS = encryption.InaccessibleEncryptionDateTime;
  return `${lostAtS ? `inaccessible since ${moment(lostAtS * 1000)}` : words(encryption.Status)}, KMS key ${encryption.KMSMasterKeyArn}`;
}

const expiryText = ({ TimeToLiveDescription: { TimeToLiveStatus: status, AttributeName: name } }) =>
  `${words(status)}${name ? `, attribute ${name}` : ""}`;

function recoveryText({ ContinuousBackupsDescription: { PointInTimeRecoveryDescription: recovery } }) {
  if (recovery.PointInTimeRecoveryStatus !== "ENABLED") return "disabled";
  return `enabled for ${plural(recovery.RecoveryPeriodInDays, "day")}, earliest time ${moment(recovery.EarliestRestorableDateTime * 1000)}`;
}

const projectionText = ({ Projection: projection }) =>
  [words(projection.ProjectionType), projection.NonKeyAttributes?.join(", ")].filter(Boolean).join(": ");
const statusText = (index) => (index.Backfilling ? "backfilling" : words(index.IndexStatus ?? "ACTIVE"));

function vectorIndexTable(table) {
  const rows = table.VectorIndexes.map((index) =>
    h(
      "tr",
      {},
      h("th", { scope: "row" }, index.IndexName),
      [
        vectorText(index),
        keyText(table, index, "HASH"),
        keyText(table, index, "INLINE_FILTER"),
        projectionText(index),
        statusText(index),
      ].map(cell),
    ),
  );
  return h(
    "div",
    { class: "scroll", tabindex: 0, role: "region", "aria-label": "Vector indexes" },
    stackingTable(VECTOR_INDEXES, rows),
  );
}

function indexTable(table) {
  const row = (index, kind) =>
    h(
      "tr",
      {},
      h("th", { scope: "row" }, index.IndexName),
      [
        kind,
        keyText(table, index, "HASH"),
        keyText(table, index, "RANGE"),
        projectionText(index),
        kind === "global" ? capacityText(table, index) : "shared with the table",
        statusText(index),
      ].map(cell),
    );
  const rows = [
    ...(table.GlobalSecondaryIndexes ?? []).map((one) => row(one, "global")),
    ...(table.LocalSecondaryIndexes ?? []).map((one) => row(one, "local")),
  ];
  return rows.length
    ? h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": "Indexes" }, stackingTable(INDEXES, rows))
    : none("No secondary indexes.");
}

function replicaList(table) {
  const consistency = `${words(table.MultiRegionConsistency ?? "EVENTUAL")} consistency`;
  const pairs = [
    ...(table.Replicas ?? []).map((one) => [
      one.RegionName,
      `${words(one.ReplicaStatus)}, ${one.ReplicaStatusDescription ?? consistency}`,
    ]),
    ...(table.GlobalTableWitnesses ?? []).map((one) => [one.RegionName, `${words(one.WitnessStatus)}, witness`]),
  ];
  if (pairs.length) return facts(pairs);
  return none(
    table.GlobalTableVersion === "2017.11.29"
      ? "This is a global table of version 2017.11.29. Its replicas are listed under Regions."
      : "No replicas in other regions.",
  );
}

async function tagList(call, table) {
  const tags = [];
  for await (const page of pagesOf(call, "ListTagsOfResource", { ResourceArn: table.TableArn }))
    tags.push(...page.Tags);
  return tags.length ? facts(tags.map((tag) => [tag.Key, tag.Value])) : none("No tags.");
}

export class SettingsTab {
  constructor(_table, region) {
    this.call = callsIn(region);
    this.element = h("div", { class: "settings" });
  }

  async show(table) {
    const request = { TableName: table.TableName };
    const [expiry, recovery, tags] = await Promise.all(
      [
        this.call("DescribeTimeToLive", request).then(expiryText),
        this.call("DescribeContinuousBackups", request).then(recoveryText),
        tagList(this.call, table),
      ].map((part) => part.catch(failed)),
    );
    const stream = table.StreamSpecification;
    this.element.replaceChildren(
      facts([
        ["Partition key", keyText(table, table, "HASH")],
        ["Sort key", keyText(table, table, "RANGE")],
        ["Billing", capacityText(table, table)],
        ["Table class", words(table.TableClassSummary?.TableClass ?? "STANDARD")],
        ["Stream", stream?.StreamEnabled ? `${words(stream.StreamViewType)}, ${table.LatestStreamArn}` : "disabled"],
        ["Time to live", expiry],
        ["Encryption", encryptionText(table)],
        ["Point-in-time recovery", recovery],
        ["Deletion protection", table.DeletionProtectionEnabled ? "enabled" : "disabled"],
        ["Approximate size", `${plural(table.ItemCount, "item")}, ${bytes(table.TableSizeBytes)}`],
        ["Created", moment(table.CreationDateTime * 1000)],
        ["ARN", table.TableArn],
      ]),
      h("h3", {}, "Indexes"),
      indexTable(table),
      ...(table.VectorIndexes ? [h("h3", {}, "Vector indexes"), vectorIndexTable(table)] : []),
      h("h3", {}, "Replicas"),
      replicaList(table),
      h("h3", {}, "Tags"),
      tags,
    );
  }
}
