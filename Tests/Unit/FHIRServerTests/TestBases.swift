import FHIRDatabase
import FHIRServer
import Logging
import NHSAPI
import Synchronization

enum ServiceLayout: CaseIterable, Sendable {
    /// All services in `/fhir`.
    case shared
    /// PDS in `/fhir`, and the others in a second base.
    case separate
    /// The same, with four partitions in the second base.
    case partitioned
}

/// The bases of the NHS's services in memory.
///
/// Fault model: while PDS or the second base is lost, it cannot be located.
final class TestBases: FHIRBaseDirectory {
    let isPDSLost = Mutex(false)
    let isSecondLost = Mutex(false)
    let system = Mutex<TestRecordService?>(nil)
    var systemRecords: (any RecordService)? { system.withLock { $0 } }
    /// The name of the base of EPS, the SCR and the NRL.
    let name: String
    private let all = Mutex<[String: FHIRBase]>([:])
    private let second = Mutex<[(TestRecordService, FHIRServerSettings)]>([])
    private let partitions = Mutex<TestPartitions?>(nil)
    private let further = Mutex<
        [(replicas: [(TestRecordService, FHIRServerSettings)], TestPartitions?)]
    >([])

    init(_ layout: ServiceLayout) { name = layout == .shared ? "fhir" : "fhir-records" }

    /// That base's URL, with a slash at the end.
    var records: String { "\(FHIRClient.origin)/\(name)/" }
    /// Its partitions, for background work.
    var replicas: [(TestRecordService, FHIRServerSettings)] { second.withLock { $0 } }
    var stores: [TestRecordService] { replicas.map(\.0) }

    var formerNames: [String: String?] { all.withLock { $0.mapValues { _ in nil } } }

    func locate(_ name: String, confirming: Bool) -> FHIRBaseLocation {
        if name == "fhir", isPDSLost.withLock({ $0 }) { return .unavailable(reason: "it is lost") }
        if name != "fhir", isSecondLost.withLock({ $0 }) {
            return .unavailable(reason: "it is lost")
        }
        return all.withLock { $0[name] }.map { .here($0) } ?? .unknown
    }

    /// The partitions of the bases from `add`.
    var furtherReplicas: [(TestRecordService, FHIRServerSettings)] {
        further.withLock { $0.flatMap(\.replicas) }
    }

    /// Creates a further base.
    func add(_ name: String, partitions count: Int?, beside fhir: FHIRClient) async throws {
        let (settings, store) = (fhir.settings, try TestRecordService())
        var base = FHIRBase(
            name: name, records: store, gatekeeper: settings.gatekeeper, caches: FHIRCaches())
        let parts = try count.map { try TestPartitions($0, settings.of(base)) }
        base.partitioned = parts?.settings.partitioned
        let replicas = parts?.replicas ?? [(store, settings.of(base))]
        further.withLock { $0.append((replicas, parts)) }
        all.withLock { $0[name] = base }
        for (records, own) in replicas {
            let indexer = FHIRIndexer(
                records: records, settings: own.database, logger: Logger(label: "test"))
            while try await indexer.step() {}
        }
    }

    fileprivate func open(_ layout: ServiceLayout, beside fhir: FHIRClient) async throws {
        let settings = fhir.settings
        var first = FHIRBase(
            name: "fhir", records: fhir.service, gatekeeper: settings.gatekeeper,
            caches: settings.caches)
        first.partitioned = fhir.partitions?.settings.partitioned
        let store = layout == .shared ? fhir.service : try TestRecordService()
        var base =
            layout == .shared
            ? first
            : FHIRBase(
                name: name, records: store, gatekeeper: settings.gatekeeper, caches: FHIRCaches())
        let own = layout == .partitioned ? try TestPartitions(4, settings.of(base)) : nil
        let parts = layout == .shared ? fhir.partitions : own
        base.partitioned = parts?.settings.partitioned
        partitions.withLock { $0 = parts }
        second.withLock { $0 = parts?.replicas ?? [(store, settings.of(base))] }
        all.withLock { $0 = ["fhir": first].merging([name: base]) { $1 } }
        for (records, own) in fhir.replicas + replicas {
            let indexer = FHIRIndexer(
                records: records, settings: own.database, logger: Logger(label: "test"))
            while try await indexer.step() {}
        }
    }
}

private final class Seconds: Sendable {
    let count = Atomic<UInt64>(0)
}

/// Runs a test with all the NHS's APIs, and with the record policy enforced. The client is an administrator.
func withServices(
    _ layout: ServiceLayout, _ change: (inout FHIRServerSettings) -> Void = { _ in },
    _ test: @Sendable (FHIRClient, TestGatekeeper, TestBases) async throws -> Void
) async throws {
    let (gatekeeper, bases) = (TestGatekeeper(), TestBases(layout))
    gatekeeper.state.withLock { $0.policy = .enforced }
    var (settings, facades) = (FHIRServerSettings(), NHSFacades(isSandbox: true))
    (facades.epsBase, facades.scrBase, facades.nrlBase) = (bases.name, bases.name, bases.name)
    settings.facades = facades.all()
    settings.gatekeeper = gatekeeper
    settings.bases = bases
    settings.validation = .off
    change(&settings)
    // The review of a merge compares the times of two bases.
    let clock = Seconds()
    let tick: @Sendable () -> UInt64 = { clock.count.add(1, ordering: .relaxed).newValue }
    try await TestRecordService.$commonTick.withValue(layout == .shared ? nil : tick) {
        try await withFHIR(settings) { fhir in
            try await bases.open(layout, beside: fhir)
            try await test(fhir.with("system/*.cruds", actor: "admin"), gatekeeper, bases)
        }
    }
}
