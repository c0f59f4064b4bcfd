import FHIRSearch
import Primitives

/// A service's own partition call, which is encoded only for another member. It must be safe to repeat.
package protocol PartitionWork: Sendable {
    associatedtype Reply: Sendable
    /// On the wire. No call of the database has it.
    static var number: Int { get }

    /// The partition shows its records as they are stored: no scope, policy or hold applies.
    func run(on partition: Partition) async throws -> Reply

    func write(to wire: inout ByteWriter)
    init(from wire: inout ByteReader) throws
    static func write(_ reply: Reply, to wire: inout ByteWriter)
    static func reply(from wire: inout ByteReader) throws -> Reply
}

extension PartitionWork {
    static var callType: any PartitionCall.Type { WorkCall<Self>.self }
}

struct WorkCall<Work: PartitionWork>: PartitionCall {
    struct Reply: WireValue {
        let value: Work.Reply

        init(_ value: Work.Reply) { self.value = value }
        init(from wire: inout ByteReader) throws { value = try Work.reply(from: &wire) }
        func write(to wire: inout ByteWriter) { Work.write(value, to: &wire) }
    }

    static var kind: PartitionCallKind { .service }
    static var number: Int { Work.number }

    let work: Work

    init(_ work: Work) { self.work = work }
    init(from wire: inout ByteReader) throws { work = try Work(from: &wire) }
    func write(to wire: inout ByteWriter) { work.write(to: &wire) }

    func run(on partition: Partition) async throws -> Reply {
        let stored = Partition(
            db: partition.db.asServer(.service).passingHolds, number: partition.number,
            records: partition.records, caches: partition.caches)
        return Reply(try await work.run(on: stored))
    }
}
