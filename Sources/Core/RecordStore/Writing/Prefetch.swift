import Primitives
import RecordModel

/// The reads that applying some entries is likely to make. Running them on other threads fills the engine's cache.
/// Their results and errors are dropped, so they cannot change what apply does.
package struct Prefetch: Sendable {
    private enum Read: Hashable {
        /// The newest version, and its entry in the derived index.
        case record(Bytes)
        case row(Bytes)
        case firstRow(lower: Bytes, upper: Bytes)
    }

    /// Apply makes any further reads itself.
    private static let readsMax = 16_384

    private let reader: RecordReader
    private var reads: [Read] = []
    private var seen: Set<Read> = []
    private var layout: KeyLayout { reader.layout }

    /// nil if the store cannot be read.
    package init?(_ entries: [LogEntry], of store: RecordStore) {
        guard let reader = try? store.makeReader(unproven: true) else { return nil }
        self.reader = reader
        for entry in entries where entry.index > reader.appliedIndex {
            guard case .command(let bytes) = entry.payload,
                let command = try? Command(decoding: bytes)
            else { continue }
            add(body: command.body)
        }
        seen = []
    }

    package var count: Int { reads.count }

    /// Any thread. The reads are numbered in about the order in which apply needs them.
    package func run(_ index: Int) {
        let shard = reader.uncheckedShard
        switch reads[index] {
        case .record(let key):
            guard let row = try? shard.newest(key), layout.keyspace.isFHIR else { return }
            _ = try? shard.tables.value(for: layout.derived(entry: row.position))
        case .row(let row): _ = try? shard.tables.value(for: row)
        case .firstRow(let lower, let upper):
            _ = try? shard.tables.cursor(RawRange(lower: lower, upper: upper))
        }
    }

    private mutating func add(_ read: Read) {
        if reads.count < Self.readsMax, seen.insert(read).inserted { reads.append(read) }
    }

    private mutating func add(rows: RawRange) {
        add(.firstRow(lower: rows.lower, upper: rows.upper))
    }

    private mutating func add(keys: KeyRange) {
        if keys.end == .single {
            add(.record(keys.lower))
        } else {
            add(rows: layout.current(in: keys))
        }
    }

    private mutating func add(body: Command.Body) {
        switch body {
        case .operation(let operation): add(operation: operation)
        case .derived(.txn(let txn, _, _, _)): add(operation: .txn(txn))
        case .derived(.step(_, let entries, _)):
            for entry in entries { add(.record(entry.terms.key)) }
        case .write(let batch, let token):
            if let token {
                add(.row(layout.session(token.session)))
                add(.row(layout.answer(token.session, token.sequence)))
            }
            add(batch: batch)
        case .transaction(let command):
            if let part = command.part { add(body: part.body) }
        case .expunge(let key):
            add(.record(key))
            add(rows: layout.history(of: key))
        case .restore(.indexRows(_, let part)): add(restoredTerms: part.rows)
        default: break
        }
    }

    /// Apply checks each record term against its record. Those rows come first in a part.
    private mutating func add(restoredTerms rows: Bytes) {
        var fields = ByteReader(rows)
        while let row = try? fields.readLengthPrefixed("key"),
            row.starts(with: layout.indexRange.lower),
            let key = try? layout.parse(index: Bytes(row)).key,
            (try? fields.readLengthPrefixed("value")) != nil
        {
            add(.row(layout.current(key)))
        }
    }

    private mutating func add(operation: Operation) {
        switch operation {
        case .put(let request): add(.record(request.key))
        case .range(let request): add(keys: request.range)
        case .deleteRange(let request): add(keys: request.range)
        case .txn(let txn):
            for compare in txn.compares { add(keys: compare.range) }
            for nested in txn.success + txn.failure { add(operation: nested) }
        }
    }

    private mutating func add(batch: RecordBatch) {
        for write in batch.writes {
            add(.record(write.key))
            for condition in write.conditions {
                switch condition {
                case .termUnused(let term), .termHeldByThisOnly(let term):
                    add(rows: layout.index(TermMatch(name: term.name, values: .exact(term.value))))
                case .modRevision, .version: break
                }
            }
        }
        for check in batch.checks {
            switch check.scope {
            case .keys(let range): add(keys: range)
            case .term(let match): add(rows: layout.index(match))
            }
            for version in check.expected { add(.record(version.key)) }
        }
    }
}
