// Changes a sorted set, and keeps the two rows of each member, the rank index and the head in agreement.

import { EMPTY } from "../../../base/bytes.ts";
import { type CollectionHead, scoreBytes, scoreIndex } from "../formats/heads.ts";
import { RankIndex } from "./rank_index.ts";
import type { CountChange } from "../formats/rank_nodes.ts";
import type { Scored } from "./sorted_ranges.ts";
import type { StructureKey } from "./structure_key.ts";

/** The changes of one command. Ranks must not be read between its first change and {@link save}. */
export class SortedSetWriter {
  readonly #key: StructureKey;
  readonly #head: CollectionHead;
  readonly #changes: CountChange[] = [];
  #members: number;
  #isChanged = false;

  constructor(key: StructureKey, head: CollectionHead) {
    this.#key = key;
    this.#head = head;
    this.#members = head.members;
  }

  /** @param old The member's current score, if it has one. */
  put({ member, score }: Scored, old?: number): void {
    this.#key.putMember(this.#head.generation, "member", member, scoreBytes(score));
    if (old !== undefined) this.#changeScoreRow(scoreIndex(old, member), -1);
    this.#changeScoreRow(scoreIndex(score, member), 1);
  }

  /** Removes a member that exists with this score. */
  remove({ member, score }: Scored): void {
    this.#key.removeMember(this.#head.generation, "member", member);
    this.#changeScoreRow(scoreIndex(score, member), -1);
  }

  #changeScoreRow(position: Uint8Array, delta: 1 | -1): void {
    const { generation, rankIndex } = this.#head;
    if (delta > 0) this.#key.putMember(generation, "score", position, EMPTY);
    else this.#key.removeMember(generation, "score", position);
    if (rankIndex !== undefined) this.#changes.push({ position, delta });
    this.#members += delta;
    this.#isChanged = true;
  }

  save(): void {
    if (!this.#isChanged) return;
    this.#key.put(new RankIndex(this.#key, this.#head).update(this.#changes, this.#members));
  }
}
