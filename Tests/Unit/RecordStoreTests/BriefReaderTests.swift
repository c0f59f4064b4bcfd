import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization
import Testing

/// A brief reader takes its state from memory, which must be the state of its view.
@Suite struct BriefReaderTests {
    @Test func itAgreesWithAnOrdinaryReader() throws {
        let shard = try Shard()
        var generator = SeededGenerator(seed: 25)
        for number in 0..<100 {
            let key: String = "k\(Int.random(in: 0..<5, using: &generator))"
            switch Int.random(in: 0..<6, using: &generator) {
            case 0: try shard.run(delete(key))
            case 1: try shard.run(.compact(through: shard.store.revision))
            default: try shard.run(put(key, "\(number)"))
            }
            let (brief, stored) = (try shard.store.makeQuickReader(), try shard.store.makeReader())
            #expect(brief.revision == stored.revision && brief.appliedIndex == stored.appliedIndex)
            #expect(brief.historyFloor == stored.historyFloor)
            #expect(brief.effectDigest == stored.effectDigest)
            #expect(try brief.record(bytes(key)) == stored.record(bytes(key)))
        }
        shard.store.setTrust(.distrusted)
        #expect(throws: RecordStoreError.distrusted) { try shard.store.makeQuickReader() }
    }

    @Test func itIsCurrentOnlyWhileItsStoreHasItsState() throws {
        let (shard, twin) = (try Shard(), try Shard())
        try shard.run(put("k", "1"))
        try twin.run(put("k", "1"))
        let first: RecordReader = try shard.store.makeQuickReader()
        #expect(shard.store.isCurrent(first) && !twin.store.isCurrent(first))
        try shard.run(put("k", "2"))
        let second: RecordReader = try shard.store.makeQuickReader()
        #expect(shard.store.isCurrent(second) && !shard.store.isCurrent(first))
        shard.store.setTrust(.distrusted)
        #expect(!shard.store.isCurrent(second))
    }

    @Test func itIsNotCurrentDuringACommit() throws {
        let engine = InterruptedEngine()
        let store = try RecordStore(engine: engine, group: .defaultKeyspace, keyspace: .default)
        let reader: RecordReader = try store.makeQuickReader()
        @Sendable func check() { #expect(!store.isCurrent(reader)) }
        engine.afterCommit.withLock { $0 = check }
        #expect(try store.apply([entry(1, .operation(put("k", "")))]).count == 1)
    }

    @Test func theKeysOfATermAreThoseThatAQueryFinds() throws {
        let shard = try Shard()
        var generator = SeededGenerator(seed: 26)
        let terms: [IndexTerm] = ["a", "ab", "b"].map { term("t", $0) }
        for _ in 0..<60 {
            let key: String = "k\(Int.random(in: 0..<4, using: &generator))"
            let chosen: Int = Int.random(in: 0...terms.count, using: &generator)
            try shard.run(chosen == terms.count ? delete(key) : put(key, "", [terms[chosen]]))
            let reader: RecordReader = try shard.store.makeQuickReader()
            for wanted in terms {
                let match = TermMatch(name: wanted.name, values: .exact(wanted.value))
                let query = RecordQuery(clauses: [RecordQuery.Clause(anyOf: [match])], limit: 2)
                let expected: [Bytes] = try reader.query(query).records.map(\.key)
                #expect(try reader.keys(withTerm: wanted, limit: 2) == expected)
            }
        }
        let past: RecordReader = try shard.store.makeQuickReader().at(revision: .initial)
        #expect(try past.keys(withTerm: terms[0], limit: 2) == nil)
    }

    @Test func aCommitThatOverlapsItIsSeenWhollyOrNotAtAll() throws {
        let engine = InterruptedEngine()
        let store = try RecordStore(engine: engine, group: .defaultKeyspace, keyspace: .default)
        @Sendable func write() {
            let next: LogEntry = entry(store.appliedIndex.rawValue + 1, .operation(put("k", "")))
            #expect((try? store.apply([next]))?.count == 1)
        }
        @Sendable func read() {
            let reader: RecordReader? = try? store.makeQuickReader()
            let record: Record? = try? reader?.record(bytes("k"))
            #expect(record != nil && record?.modRevision == reader?.revision)
        }
        write()
        // A whole commit between the view and the look at the state.
        engine.afterView.withLock { $0 = write }
        read()
        // A reader between the engine's commit and the update of the state.
        engine.afterCommit.withLock { $0 = read }
        write()
    }
}

/// Runs each hook once.
private final class InterruptedEngine: StorageEngine {
    private let engine = MemoryEngine()
    let afterView = Mutex<(@Sendable () -> Void)?>(nil)
    let afterCommit = Mutex<(@Sendable () -> Void)?>(nil)

    func commit(_ batch: WriteBatch) throws(StorageError) {
        try engine.commit(batch)
        afterCommit.withLock { $0.take() }?()
    }

    func makeReadView() throws(StorageError) -> any ReadView {
        let view: any ReadView = try engine.makeReadView()
        afterView.withLock { $0.take() }?()
        return view
    }

    func flush() throws(StorageError) { try engine.flush() }

    func makeReplacement(of spans: [KeySpan]) throws(StorageError) -> any Replacement {
        try engine.makeReplacement(of: spans)
    }

    func persistedValue(for key: Bytes) throws(StorageError) -> Bytes? {
        try engine.persistedValue(for: key)
    }

    func close() throws(StorageError) { try engine.close() }
}
