import Primitives
import RecordModel

/// The records of the transaction workload. A key is a partition and a field, one byte each.
enum TransactionSchema {
    enum Field: UInt8, CaseIterable {
        /// It shares a range with the previous partition's `lastSlot`. At most one of the two exists.
        case firstSlot
        /// A decimal balance; 0 if it is absent. The total is always 0.
        case account
        /// The numbers of the writes that have appended to it, two bytes each.
        case list
        /// It has a term that no other record has.
        case name
        /// Written without a condition, so only a token keeps a retry from being applied again.
        case note
        case lastSlot
    }

    static let partitions = 6
    static let keys = (0..<partitions).flatMap { partition in
        Field.allCases.map { key(partition, $0) }
    }
    static let accounts = keys.filter { field(of: $0) == .account }

    static func key(_ partition: Int, _ field: Field) -> Bytes {
        [UInt8(partition), field.rawValue]
    }
    static func field(of key: Bytes) -> Field { Field.allCases[Int(key[1])] }
    static func name(of key: Bytes) -> String { "\(field(of: key)) \(key[0])" }
    static func element(_ write: Int) -> Bytes { [UInt8(write >> 8), UInt8(write & 0xFF)] }

    static func balance(_ record: Record?) -> Int {
        record.flatMap { Int(String(decoding: $0.value, as: UTF8.self)) } ?? 0
    }

    /// Shards 1 to `count`, of about equal size.
    static func map(shards count: Int) -> ShardMap {
        var map = ShardMap(
            keyspace: KeyspaceID(1 << 31), incarnation: 1, replicas: 3, partition: .bytes(1),
            splitBytes: 0)
        func boundary(_ index: Int) -> Bytes? {
            index % count == 0 ? nil : [UInt8(index * partitions / count)]
        }
        map.shards = (0..<count).map {
            ShardMap.Shard(
                number: UInt32($0 + 1),
                keys: KeyInterval(lower: boundary($0) ?? [], upper: boundary($0 + 1)))
        }
        map.nextNumber = UInt32(count + 1)
        return map
    }

    /// - Returns: nil if the records can be part of one state.
    static func brokenRule(in records: [Bytes: Record], hasAllAccounts: Bool) -> String? {
        let total = accounts.reduce(0) { $0 + balance(records[$1]) }
        if hasAllAccounts, total != 0 { return "the accounts total \(total)" }
        let terms = records.values.flatMap(\.terms)
        if Set(terms).count < terms.count { return "two records have a unique term" }
        let isOverbooked = (1..<partitions).contains {
            records[key($0 - 1, .lastSlot)] != nil && records[key($0, .firstSlot)] != nil
        }
        return isOverbooked ? "a range has two bookings" : nil
    }
}

extension RecordCheck.Scope {
    static func key(_ key: Bytes) -> Self { .keys(.key(key)) }

    /// The workload's keys that can be in it.
    var candidates: [Bytes] {
        switch self {
        case .keys(let range):
            range.end == .single ? [range.lower] : TransactionSchema.keys.filter(range.contains)
        case .term: TransactionSchema.keys.filter { TransactionSchema.field(of: $0) == .name }
        }
    }

    func includes(_ record: Record?) -> Bool {
        guard let record else { return false }
        switch self {
        case .keys(let range): return range.contains(record.key)
        case .term(let match): return record.terms.contains(where: match.matches)
        }
    }

    func shards(in map: ShardMap) -> [UInt32] {
        guard case .keys(let range) = self else { return map.shards.map(\.number) }
        return map.shards(of: KeyInterval(range)).map(\.number)
    }
}
