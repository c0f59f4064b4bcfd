import Primitives
import StorageEngine
import Testing

@testable import RecordStore

/// What is pending, against a dictionary.
@Suite struct PendingWritesTests {
    private struct Model {
        /// nil: deleted.
        var rows: [Bytes: Bytes?] = [:]
        var before: [Bytes: Bytes?] = [:]
    }

    /// Few keys, so that they are written again; of all lengths that hashing tells apart.
    private static let keys: [Bytes] = (0..<600).map { number in
        let digits = Bytes(String(number).utf8)
        return Bytes(repeating: UInt8(number % 3), count: number % 20) + digits
    }

    @Test(arguments: 1...2 as ClosedRange<UInt64>)
    func holdsWhatADictionaryHolds(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let pending = PendingWrites()
        var model = Model()
        var asked = 0
        for command in 0..<400 {
            pending.beginCommand()
            if command % 50 == 0 { pending.reserveCapacity(command * command / 20) }
            model.before = model.rows
            for _ in 0..<Int.random(in: 0..<20, using: &generator) {
                let key = Self.keys[Int.random(in: 0..<Self.keys.count, using: &generator)]
                if Bool.random(using: &generator) {
                    let value = Bytes(String(command).utf8)
                    pending.put(key, value)
                    model.rows.updateValue(value, forKey: key)
                } else {
                    pending.delete(key)
                    model.rows.updateValue(nil, forKey: key)
                }
            }
            if Int.random(in: 0..<4, using: &generator) == 0 {
                pending.rollback()
                model.rows = model.before
            }
            if Int.random(in: 0..<20, using: &generator) == 0 {
                asked += 1
                try compare(pending, model.rows)
            }
        }
        #expect(asked > 5)
        try compare(pending, model.rows)
    }

    private func compare(_ pending: PendingWrites, _ rows: [Bytes: Bytes?]) throws {
        for key in Self.keys {
            switch (pending.row(key), rows[key]) {
            case (.absent, nil), (.deleted, .some(.none)): continue
            case (.value(let value), .some(.some(let expected))): #expect(value == expected)
            case (let row, let expected): Issue.record("\(key): \(row), not \(expected as Any)")
            }
        }
        let sorted = pending.sortedKeys()
        #expect(zip(sorted, sorted.dropFirst()).allSatisfy { $0.lexicographicallyPrecedes($1) })
        #expect(Set(sorted).isSuperset(of: rows.keys))

        for start in stride(from: 0, to: sorted.count - 2, by: 7) {
            let range = RawRange(lower: sorted[start], upper: sorted[start + 2])
            let hasValue: Bool = sorted[start..<start + 2].contains { key in
                if case .some(.some) = rows[key] { return true }
                return false
            }
            #expect(pending.hasPut(in: range) == hasValue)
        }

        var batch = WriteBatch()
        pending.write(into: &batch)
        var written: [Bytes: Bytes?] = [:]
        for operation in batch.operations {
            switch operation {
            case .put(let key, let value):
                #expect(written.updateValue(value, forKey: key) == nil, "\(key) twice")
            case .delete(let key):
                #expect(written.updateValue(nil, forKey: key) == nil, "\(key) twice")
            case .deleteRange: Issue.record("a range that nobody wiped")
            }
        }
        #expect(written == rows)
    }

    @Test func aWipeForgetsWhatWasPendingAndHidesTheEngine() {
        let pending = PendingWrites()
        let range = RawRange(lower: [1], upper: [2])
        pending.put([1, 5], [1])
        pending.put([1, 4], [1])
        #expect(pending.hasPut(in: range))
        pending.beginCommand()
        pending.wipe([range])
        #expect(!pending.hasPut(in: range))
        pending.put([1, 6], [2])
        #expect(pending.hidesEngine)
        #expect(pending.sortedKeys() == [[1, 6]])
        var batch = WriteBatch()
        pending.write(into: &batch)
        #expect(
            batch.operations == [.deleteRange(from: [1], to: [2]), .put(key: [1, 6], value: [2])])
    }
}
