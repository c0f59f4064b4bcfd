import FHIRSearch
import Primitives
import RecordModel

/// Lets a service work in any service's base, and keep its own records. No scope or policy applies.
package struct ServiceCaller: Sendable {
    private let db: Database

    fileprivate init(_ db: Database) { self.db = db.acting(for: .server(.service)) }

    package var rules: any ServiceRules { db.services.rules }
    package var serviceSettings: (any Sendable)? { db.settings.serviceSettings }

    /// nil if the server does not have that service.
    package func base(of owner: RecordOwner) -> String? { db.settings.serviceBases[owner] }

    package var partitionCount: Int { db.layout.count }

    /// Runs work in each partition of this base.
    ///
    /// - Parameter work: gets the index of its reply.
    package func runInEachPartition<Work: PartitionWork>(_ work: (Int) -> Work)
        async throws(FHIRFailure) -> [Work.Reply]
    {
        let calls = db.layout.all.enumerated().map { ($1, WorkCall(work($0))) }
        let replies = try await db.call(Dictionary(uniqueKeysWithValues: calls))
        return db.layout.all.compactMap { replies[$0]?.value }
    }

    /// Runs work once, on a member that serves the registry's base.
    package func runInRegistry<Work: PartitionWork>(_ work: Work) async throws(FHIRFailure)
        -> Work.Reply
    {
        let call = WorkCall(work)
        guard let remote = RemoteRegistry(db) else { return try await db.replica.run(call).value }
        return try await remote.send(call).value
    }

    /// Runs work in the first partition of a service's base, or in each, and joins the replies.
    package func run<Work: PartitionWork, Element>(
        _ work: Work, inBaseOf owner: RecordOwner, inEachPartition: Bool
    ) async throws(FHIRFailure) -> [Element] where Work.Reply == [Element] {
        let call = WorkCall(work)
        func run(in base: Database) async throws(FHIRFailure) -> WorkCall<Work>.Reply {
            let partitions: [Int] =
                inEachPartition ? Array(base.layout.all) : [PartitionLayout.first]
            return .init(try await base.call(call, inEach: partitions).values.flatMap(\.value))
        }
        guard let name = base(of: owner), name != db.mount else {
            return try await run(in: db).value
        }
        return try await db.send(
            call, toBase: name, failing: "\(owner.name) cannot be reached in base", here: run
        ).value
    }

    /// Writes records that are not resources, in this base's first partition.
    package func execute(_ txn: TxnRequest) async throws(FHIRFailure) -> AppliedTxn {
        try await db.execute(txn)
    }
}

extension Database {
    package var serviceCaller: ServiceCaller { ServiceCaller(self) }
}
