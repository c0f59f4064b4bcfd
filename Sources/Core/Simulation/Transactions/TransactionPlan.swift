import Primitives
import RecordModel

/// One piece of a client's work: a read, and then a write on the condition that nothing it has read has changed.
struct TransactionPlan {
    private typealias Schema = TransactionSchema

    static let kinds = 16

    var scopes: [RecordCheck.Scope] = []
    /// From the records that were read, and the write's number. nil for a plain read.
    var changes: (([Bytes: Record], Int) -> [RecordWrite])?

    /// Reads the keys, and writes the notes among them.
    init(sweeping keys: [Bytes]) {
        scopes = keys.map { .key($0) }
        changes = { _, number in
            keys.filter { Schema.field(of: $0) == .note }.map {
                Self.put($0, Schema.element(number))
            }
        }
    }

    /// - Parameter kind: below `kinds`.
    init(kind: Int, _ chance: inout Chance) {
        var rest = Array(0..<Schema.partitions)
        let partitions = (0..<3).map { _ in rest.remove(at: chance.below(rest.count)) }
        let count = 1 + chance.below(3)
        func keys(_ field: Schema.Field, _ count: Int) -> [Bytes] {
            partitions.prefix(count).map { Schema.key($0, field) }
        }
        switch kind {
        case 0...2: transfer(1 + chance.below(99), between: keys(.account, 2))
        case 3...6:
            // The lists that it only reads invite write skew.
            scopes = keys(.list, kind == 3 ? count : 3).map { .key($0) }
            let lists = keys(.list, chance.below(8) == 0 ? 0 : 1 + chance.below(count))
            changes = { found, number in
                lists.map { Self.put($0, (found[$0]?.value ?? []) + Schema.element(number)) }
            }
        case 7, 8:
            claim(
                IndexTerm(name: [1], value: [UInt8(chance.below(2))]), for: keys(.name, 1)[0],
                releases: chance.below(3) > 0)
        case 9, 10: book(before: 2 + chance.below(3), slot: chance.below(2))
        case 11:
            let notes = keys(.note, count)
            changes = { _, number in notes.map { Self.put($0, Schema.element(number)) } }
        case 12:
            scopes = chance.below(2) == 0 ? [.keys(.everything)] : Schema.accounts.map { .key($0) }
        default:
            scopes = keys(chance.pick([.list, .account, .note]), min(count, 1 + chance.below(3)))
                .map { .key($0) }
        }
    }

    private mutating func transfer(_ amount: Int, between accounts: [Bytes]) {
        scopes = accounts.map { .key($0) }
        changes = { found, _ in
            zip(accounts, [-amount, amount]).map { key, change in
                Self.put(key, Bytes(String(Schema.balance(found[key]) + change).utf8))
            }
        }
    }

    /// Takes the term, or only deletes the record that has it.
    private mutating func claim(_ term: IndexTerm, for key: Bytes, releases: Bool) {
        scopes = [.term(TermMatch(name: term.name, values: .exact(term.value))), .key(key)]
        changes = { found, number in
            let claim = Self.put(key, Schema.element(number), terms: [term])
            guard let holder = Schema.keys.first(where: { found[$0]?.terms == [term] }) else {
                return [claim]
            }
            return [RecordWrite(key: holder, change: .delete)]
                + (releases || holder == key ? [] : [claim])
        }
    }

    /// Takes a slot of an empty range, or cancels the range's booking.
    private mutating func book(before partition: Int, slot: Int) {
        let slots = [Schema.key(partition - 1, .lastSlot), Schema.key(partition, .firstSlot)]
        scopes = [.keys(KeyRange(lower: slots[0], end: .before(slots[1] + [0])))]
        changes = { found, number in
            guard let taken = slots.first(where: { found[$0] != nil }) else {
                return [Self.put(slots[slot], Schema.element(number))]
            }
            return [RecordWrite(key: taken, change: .delete)]
        }
    }

    private static func put(_ key: Bytes, _ value: Bytes, terms: [IndexTerm] = []) -> RecordWrite {
        RecordWrite(key: key, change: .put(value: value, contentType: [], terms: terms))
    }

    /// Each scope becomes a check, or an equivalent condition of a write.
    func batch(_ number: Int, after found: [Bytes: Record], _ chance: inout Chance) -> RecordBatch?
    {
        guard let writes = changes?(found, number) else { return nil }
        var batch = RecordBatch(writes)
        for scope in scopes {
            let records = scope.candidates.compactMap { found[$0] }.filter(scope.includes)
            let unchanged = RecordCondition.modRevision(records.first?.modRevision ?? .none)
            if let index = writes.firstIndex(where: { scope == .key($0.key) }) {
                batch.writes[index].conditions.append(unchanged)
            } else if case .term(let match) = scope, case .exact(let value) = match.values,
                chance.below(2) == 0
            {
                let term = IndexTerm(name: match.name, value: value)
                batch.writes[0].conditions +=
                    records.isEmpty ? [.termUnused(term)] : [.termHeldByThisOnly(term), unchanged]
            } else {
                batch.checks.append(
                    RecordCheck(
                        scope,
                        expected: records.map { .init(key: $0.key, modRevision: $0.modRevision) }))
            }
        }
        return batch
    }
}

extension RecordBatch {
    /// The same as an etcd transaction, as a FHIR base writes it. nil unless it only puts and compares single keys.
    var asTxn: TxnRequest? {
        var txn = TxnRequest(compares: [], success: [], failure: [])
        func compare(_ key: Bytes, _ revision: Revision) {
            txn.compares.append(
                Compare(range: .key(key), relation: .equal, target: .modRevision(revision)))
        }
        for write in writes {
            guard case .put(let value, _, let terms) = write.change else { return nil }
            txn.success.append(.put(PutRequest(key: write.key, value: value, terms: terms)))
            for condition in write.conditions {
                guard case .modRevision(let revision) = condition else { return nil }
                compare(write.key, revision)
            }
        }
        for check in checks {
            guard case .keys(let range) = check.scope, range.end == .single else { return nil }
            compare(range.lower, check.expected.first?.modRevision ?? .none)
        }
        return txn
    }
}
