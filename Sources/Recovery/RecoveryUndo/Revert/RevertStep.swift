import FHIRCore
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRestore

extension RevertPlan {
    package enum Action: UInt8, CaseIterable, Sendable {
        /// Write the earlier contents.
        case restore
        /// The record was created in the period.
        case delete
        /// It was changed again after the period, or by an actor who is not selected.
        case keepChangedLater
        /// It belonged to a lease, whose owner decides about it.
        case keepLeased
        /// It already has the earlier contents, as after an interrupted revert.
        case none
        /// It was expunged, which a revert never undoes.
        case keepExpunged
        /// Another resource now has a unique value of the earlier contents.
        case keepDuplicate
        /// A suspect Subscription that cannot be reverted must not receive the reverted records.
        case switchOff
        /// Take the period's cancellations out of a prescription that has had other steps since.
        case uncancel
        /// Give a kept resource the label, or a kept Patient the other facts, that the period's writes removed.
        case restrict
        /// Another record of its unit is kept, or is not selected. See `RevertUnits`.
        case keepTransaction
        /// No write: a person must check the record, for the reason in `note`. The record may have another step too.
        case review

        package var words: String {
            switch self {
            case .restore: "restore"
            case .delete: "delete"
            case .keepChangedLater: "keep: changed later"
            case .keepLeased: "keep: leased"
            case .keepExpunged: "keep: expunged"
            case .keepDuplicate: "keep: duplicate"
            case .keepTransaction: "keep: transaction"
            case .switchOff: "switch off"
            case .restrict: "restore restriction"
            case .uncancel: "remove cancellation"
            case .review: "review"
            case .none: "none"
            }
        }

        var isAmendment: Bool { [.switchOff, .uncancel, .restrict].contains(self) }
    }

    /// Each ends before the next begins.
    enum Phase: CaseIterable {
        case subscriptions
        /// They free unique values. `$unique` is here too, because definitions need it.
        case deletions
        case definitions
        case others
    }

    package struct Step: Sendable {
        package var keyspace: KeyspaceID
        package var key: Bytes
        package var action: Action
        /// The record's modRevision at the end of the period; 0 if it was deleted.
        var expected: Int64
        /// nil if it did not exist before the period.
        var earlier: Record?
        /// The revision of the deletion to undo, if it is one. Only known while the plan is made.
        var deletion: Int64?
        /// The value at `expected`. Only a Subscription's is known after the plan is made.
        var undone: Bytes?
        /// The revision of the last put to undo, if it has a lease. That version can vanish at any time.
        var leasedPut: Int64?
        /// In a FHIR base: those of the versions to undo. The negated time stands for a transaction across groups.
        var revisions: [Int64] = []
        /// Of a prescription: the request keys of the selected cancellations.
        var cancellations: Set<String> = []
        /// A pharmacy has completed an issue without an item that one of them cancelled.
        package var needsNewPrescription = false
        /// Of a Subscription: the base URL in its cursor.
        var base = ""
        /// A suspect Subscription or a receipt that the selection does not cover.
        var isOutside = false
        /// `FactTrail.removed`.
        var facts: Bytes = []
        /// Steps with the same one are written in one transaction.
        var unit: Int?
        /// Why a person must check the record; empty if the action says it all.
        package var note = ""

        // Only known while the plan is made.
        /// The rows of the versions to undo, each followed by that of its predecessor.
        var run: [Bytes] = []
        /// The same for a prescription's selected order and cancellations, which are undone even if the Task is kept.
        var forged: [Bytes] = []
        /// The same for the selected versions on which other writes have built.
        var builtOn: [Bytes] = []
        /// If a client has built on a selected version: the row of the last archived version.
        var newest: Bytes = []
        /// The revisions of the key's last selected version, and of its last archived one.
        var archived: ClosedRange<Int64> = 0...0
        /// Those of the versions to undo, and of the earlier selected versions that stay.
        var transactions: [TransactionKey] = []
        var keptTransactions: [TransactionKey] = []
        /// Its newest archived version is an expunge.
        var isErased = false
        /// Why a person must check the record even if it is reverted.
        var doubt: String?

        /// nil for a record that simply returns to an earlier version.
        var reasonToList: String? {
            if isKept, action != .review { return action.words }
            return note.isEmpty ? nil : note
        }

        package var isWrite: Bool { action == .restore || action == .delete || action.isAmendment }
        /// The directory of organisations is reverted in the same way.
        var isOfResource: Bool {
            keyspace.isFHIR && (ResourceKey(key) != nil || key.starts(with: "$ods/".utf8))
        }
        var isOfSubscription: Bool { isOfResource && key.starts(with: "Subscription/".utf8) }
        var isOfProtection: Bool {
            keyspace.isFHIR && RevertProtections.subject(of: key[...]) != nil
        }
        var isOfReceipt: Bool { keyspace.isFHIR && key.starts(with: "$request/".utf8) }

        var phase: Phase {
            guard keyspace.isFHIR else { return .others }
            if isOfSubscription { return .subscriptions }
            if earlier == nil || !isOfResource { return .deletions }
            return key.starts(with: "SearchParameter/".utf8) ? .definitions : .others
        }

        func addUndoneVersions(to sorter: TransactionSorter) throws {
            guard !isOutside, action != .none else { return }
            try add(forged + (action == .restore || action == .delete ? run : []), to: sorter)
        }

        /// The selected versions whose effects may outlast the revert.
        func addKeptVersions(to sorter: TransactionSorter) throws {
            guard !isOutside else { return }
            let kept =
                builtOn
                + ([.keepLeased, .keepExpunged, .keepTransaction].contains(action) ? run : [])
            try add(kept.filter { !forged.contains($0) }, to: sorter)
        }

        private func add(_ pairs: [Bytes], to sorter: TransactionSorter) throws {
            for pair in pairs {
                var rows = pair[...]
                let row = try RowView(taking: &rows)
                try sorter.add(
                    row, after: rows.isEmpty ? nil : try RowView(taking: &rows), in: keyspace,
                    isTrusted: true)
            }
        }
    }
}

extension RevertPlan.Step {
    var sortKey: Bytes { keyspace.name.utf8 + [0] + key }

    /// `earlier`, or else a deletion.
    var row: Bytes {
        VersionRow.encode(
            RecordVersion(
                key: key, modRevision: earlier?.modRevision ?? Revision(max(expected, 1)),
                subRevision: 0, timestamp: earlier?.timestamp ?? .zero,
                kind: earlier.map { .put($0) } ?? .deletion))
    }

    /// For the plan's hash. Neither applying the step nor the end of a lease changes it.
    var fingerprint: Bytes {
        let planned: RevertPlan.Action =
            switch action {
            case .none: earlier == nil ? .delete : .restore
            case .switchOff, .uncancel, .restrict, .keepTransaction: .keepChangedLater
            default: action
            }
        var writer = ByteWriter()
        writer.write(planned.rawValue)
        writer.write(leasedPut ?? expected)
        writer.writeLengthPrefixed(earlier == nil ? [] : row)
        if let leasedPut { writer.write(leasedPut) }
        for request in cancellations.sorted() { writer.writeLengthPrefixed(Bytes(request.utf8)) }
        return sortKey + writer.bytes
    }

    /// For the scratch file.
    var encoded: Bytes {
        var writer = ByteWriter()
        writer.write(action.rawValue)
        writer.write(UInt8((needsNewPrescription ? 1 : 0) | (isOutside ? 2 : 0)))
        writer.write(expected)
        writer.write(leasedPut ?? 0)
        writer.write(Int64(unit ?? -1))
        for text in [keyspace.name, base, cancellations.joined(separator: " "), note] {
            writer.writeLengthPrefixed(Bytes(text.utf8))
        }
        writer.writeLengthPrefixed(row)
        writer.writeLengthPrefixed(isOfSubscription ? undone ?? [] : [])
        writer.writeLengthPrefixed(facts)
        for revision in revisions { writer.write(revision) }
        return writer.bytes
    }

    init(decoding bytes: ArraySlice<UInt8>) throws {
        var reader = ByteReader(bytes)
        let action = RevertPlan.Action(rawValue: try reader.read(UInt8.self, "action")) ?? .none
        let flags = try reader.read(UInt8.self, "flags")
        let numbers = try (0..<3).map { _ in try reader.read(Int64.self, "revision") }
        let texts = try (0..<4).map { _ in
            String(decoding: try reader.readLengthPrefixed("text"), as: UTF8.self)
        }
        var rows = try reader.readLengthPrefixed("row")
        let (row, undone) = (try RowView(taking: &rows), try reader.readLengthPrefixed("value"))
        self.init(
            keyspace: KeyspaceID(nameOrShard: texts[0]) ?? .default, key: Bytes(row.key),
            action: action, expected: numbers[0], earlier: try row.record(),
            undone: undone.isEmpty ? nil : Bytes(undone),
            leasedPut: numbers[1] == 0 ? nil : numbers[1],
            cancellations: Set(texts[2].split(separator: " ").map(String.init)),
            needsNewPrescription: flags & 1 != 0, base: texts[1], isOutside: flags & 2 != 0)
        note = texts[3]
        unit = numbers[2] < 0 ? nil : Int(numbers[2])
        facts = Bytes(try reader.readLengthPrefixed("facts"))
        while reader.remaining > 0 { revisions.append(try reader.read(Int64.self, "revision")) }
    }
}
