import FHIRSearch
import Primitives
import RecordModel

/// A request that only `ServiceRules` can read. It must be safe to repeat.
struct ServiceCall: PartitionCall {
    static let kind = PartitionCallKind.service

    var request: Bytes

    func run(on partition: Partition) async throws -> [Bytes] {
        [try await partition.db.services.rules.respond(to: request, on: partition)]
    }
}

extension ServiceCall {
    func write(to wire: inout ByteWriter) { wire.put(request) }

    init(from wire: inout ByteReader) throws { self.init(request: try wire.take()) }
}

/// Lets a service work in any service's base, and keep its own records. No scope or policy applies.
package struct ServiceCaller: Sendable {
    private let db: Database

    fileprivate init(_ db: Database) { self.db = db.acting(for: .server(.service)) }

    package var rules: any ServiceRules { db.services.rules }
    package var serviceSettings: (any Sendable)? { db.settings.serviceSettings }

    /// nil if the server does not have that service.
    package func base(of owner: RecordOwner) -> String? { db.settings.serviceBases[owner] }

    /// Runs `ServiceRules.respond` on a replica of the base's first partition, or of each.
    package func send(_ request: Bytes, to owner: RecordOwner, inEachPartition: Bool = false)
        async throws(FHIRFailure) -> [Bytes]
    {
        let call = ServiceCall(request: request)
        func run(in base: Database) async throws(FHIRFailure) -> [Bytes] {
            let partitions: [Int] =
                inEachPartition ? Array(base.layout.all) : [PartitionLayout.first]
            return try await base.call(call, inEach: partitions).values.flatMap(\.self)
        }
        guard let name = base(of: owner), name != db.mount else { return try await run(in: db) }
        return try await db.send(
            call, toBase: name, failing: "\(owner.name) cannot be reached in base", here: run)
    }

    /// Writes records that are not resources, in this base's first partition.
    package func execute(_ txn: TxnRequest) async throws(FHIRFailure) -> AppliedTxn {
        try await db.execute(txn)
    }
}

extension Database {
    package var serviceCaller: ServiceCaller { ServiceCaller(self) }
}
