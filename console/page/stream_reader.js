// Follows all shards of a stream. Pure: requests and the time are passed in.
// Invariants: a shard is read only after its parent has ended, and a failed request is repeated from the same position.

const PAGE_RECORDS_MAX = 200;
const OLDEST = { ShardIteratorType: "TRIM_HORIZON" };

export class StreamReader {
  // Reads the records that are written from now on, where `nowS` is the current time. If it is null, reads all records.
  constructor(call, arn, nowS) {
    this.call = call;
    this.arn = arn;
    this.nowS = nowS;
    this.shards = null;
    this.needsShards = true;
    // Whether the stream is disabled and has been read to its end.
    this.hasEnded = false;
    // Whether records were trimmed before they were read.
    this.hasGap = false;
  }

  // Reads one page from each shard while `isWanted()`. Resolves to the records, oldest first, and the first error, if
  // any. A shard that fails does not hold back the others.
  async poll(isWanted) {
    const records = [];
    const errors = [];
    if (this.needsShards) await this.listShards().catch((error) => errors.push(error));
    for (const shard of this.shards?.values() ?? []) {
      if (shard.isDone || this.shards.get(shard.parent)?.isDone === false || !isWanted()) continue;
      await this.read(shard).then(
        (page) => records.push(...page),
        (error) => errors.push(error),
      );
    }
    const order = (record) => BigInt(record.dynamodb.SequenceNumber);
    records.sort((one, other) => Number(order(one) - order(other)));
    return { records, error: errors[0], isBehind: records.length >= PAGE_RECORDS_MAX };
  }

  async listShards() {
    const shards = new Map();
    const skipsPast = this.shards === null && this.nowS !== null;
    let description = {};
    do {
      const request = { StreamArn: this.arn, ExclusiveStartShardId: description.LastEvaluatedShardId };
      description = (await this.call("DescribeStream", request)).StreamDescription;
      for (const { ShardId: id, ParentShardId: parent, SequenceNumberRange: range } of description.Shards) {
        const isDone = skipsPast && range.EndingSequenceNumber !== undefined;
        shards.set(
          id,
          this.shards?.get(id) ?? { id, parent, isDone, start: skipsPast ? { ShardIteratorType: "LATEST" } : OLDEST },
        );
      }
    } while (description.LastEvaluatedShardId);
    this.hasGap ||= [...(this.shards?.values() ?? [])].some((shard) => !shard.isDone && !shards.has(shard.id));
    this.shards = shards;
    this.needsShards = [...shards.values()].every((shard) => shard.isDone);
    this.hasEnded = this.needsShards && description.StreamStatus === "DISABLED";
  }

  async read(shard) {
    try {
      if (!shard.iterator) await this.seek(shard);
      const { Records: records, NextShardIterator: next } = await this.call("GetRecords", {
        ShardIterator: shard.iterator,
        Limit: PAGE_RECORDS_MAX,
      });
      if (records.length)
        shard.start = {
          ShardIteratorType: "AFTER_SEQUENCE_NUMBER",
          SequenceNumber: records.at(-1).dynamodb.SequenceNumber,
        };
      shard.iterator = next;
      shard.isDone = !next;
      this.needsShards ||= shard.isDone;
      return records;
    } catch (error) {
      if (error.code === "TrimmedDataAccessException") [this.hasGap, shard.start] = [true, OLDEST];
      else if (error.code === "ResourceNotFoundException") this.needsShards = true;
      else if (error.code !== "ExpiredIteratorException") throw error;
      shard.iterator = null;
      return [];
    }
  }

  async seek(shard) {
    // If the first iterator fails or expires, a later LATEST would skip the records in between.
    const { start } = shard;
    if (start.ShardIteratorType === "LATEST")
      shard.start = { ShardIteratorType: "AT_TIMESTAMP", Timestamp: Math.floor(this.nowS) };
    shard.iterator = (
      await this.call("GetShardIterator", { StreamArn: this.arn, ShardId: shard.id, ...start })
    ).ShardIterator;
  }
}
