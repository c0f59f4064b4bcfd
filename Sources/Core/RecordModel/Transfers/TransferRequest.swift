import Primitives

/// What a transfer's coordinator asks of a source or a target (docs/formats/transfer.md). All may be repeated.
package enum TransferRequest: Hashable, Sendable {
    case read(TransferRead)
    /// Keeps the history from a revision on. 0 seconds release the hold.
    case hold(name: String, Revision, seconds: Int64)
    case apply(TransferCommand)
}

package enum TransferRead: Hashable, Sendable {
    /// What a page holds.
    package enum Form: UInt8, Sendable {
        case rows
        /// A digest that leaves out sub-revisions, which a target may have to renumber.
        case digest
        /// The same without timestamps, which etcd does not have.
        case untimedDigest
    }

    case status
    /// The versions up to `through` in key order, without those that were superseded up to `floor`.
    ///
    /// - Parameter after: leaves out the versions of the first key up to this one.
    case versions(KeyInterval, after: VersionPosition?, through: Revision, floor: Revision, Form)
    /// The changes of whole revisions, in order.
    case changes(KeyInterval, after: Revision, through: Revision?, Form)
    case extras
    case size
    /// A key that divides the records in about equal halves.
    case splitKey(PartitionRule)
    /// A byte for each key: 1 if it has any version.
    case presence([Bytes])
    /// Counts the records that await the derived index, and gives the next key of its pass.
    case unindexed

    /// The most keys that `presence` takes, and that `unindexed` counts.
    package static let keysMax = 1_000
}

/// The response to a `TransferRequest`. After a hold or a command, only `state` is set.
package struct TransferPage: Hashable, Sendable {
    package var state = TransferState()
    package var point = RestoreCommand.Point(
        revision: .initial, compactRevision: .none, historyFloor: Revision.none)
    /// `VersionRow`s, or encoded `TransferExtras`.
    package var content: Bytes = []
    /// Rows, or for `size`, bytes.
    package var count: UInt64 = 0
    package var digest = LogicalDigest()
    /// Of `versions`: the first key of the next page; nil after the last. Of `splitKey`: nil if there is none.
    package var nextKey: Bytes?
    /// The version of `nextKey` after which the next page begins. Pages of digests end between keys.
    package var nextAfter: VersionPosition?
    /// Of `changes`: the last revision that the page covers.
    package var through = Revision.none

    package init() {}

    package var revision: Revision { point.revision }
    package var floor: Revision { point.historyFloor ?? .none }

    package mutating func add(_ version: RecordVersion, _ form: TransferRead.Form) {
        count += 1
        guard form != .rows else { return content += VersionRow.encode(version) }
        var plain = version
        plain.subRevision = 0
        if form == .untimedDigest {
            plain.timestamp = .zero
            if case .put(var record) = plain.kind {
                record.timestamp = .zero
                plain.kind = .put(record)
            }
        }
        digest.add(row: VersionRow.encode(plain))
    }
}

extension RetentionHold {
    /// Starts the names of the holds that transfers take.
    package static let transferPrefix = "spine/transfer-"
    /// The hold of a FHIR base whose mirror has left a closed copy. It keeps the changes that the copy needs to follow
    /// again, and `$expunge` is refused meanwhile, because the copy would keep the record.
    package static let closedCopyName = "closed-copy"

    /// The cluster manages it, and neither backups nor mirrors copy it.
    package var isInternal: Bool {
        isForBackup || isForSnapshot || name.starts(with: Self.transferPrefix.utf8)
    }
}
