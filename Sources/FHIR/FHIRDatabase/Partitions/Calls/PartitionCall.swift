import FHIRSearch
import Primitives
import RPC
import RecordModel

/// Work that runs on a replica of one partition, in this process or on another member.
protocol PartitionCall: WireValue {
    associatedtype Reply: WireValue
    static var kind: PartitionCallKind { get }
    /// On the wire.
    static var number: Int { get }
    func run(on partition: Partition) async throws -> Reply
}

extension PartitionCall {
    static var number: Int { kind.rawValue }
}

/// The services' `PartitionWork` has the numbers 15, 31 and 50.
enum PartitionCallKind: Int {
    case lookups = 1
    case search, history, write, expunge, scan, definitions, reindex, publish
    case startExport, exportJob, exportChunk, cancelExport
    case identities
    case holds = 16
    case probes, undoneTime, part
    case joins = 30
    case notes = 32
    case detailedIdentities = 45
    /// Needs cluster level 6.
    case protect = 47
    case service = 50
    case review = 55
    /// Needs cluster level 6.
    case uniqueValues = 60
    /// Needs cluster level 6.
    case ownedRecord = 66
    /// These need cluster level 6.
    case identityScan = 80
    case appliedIndex, witnessedLookups, witnessedIdentities
    /// These need cluster level 6.
    case links = 110
    case pastIdentities, erasureNote

    var type: (any PartitionCall.Type)? {
        switch self {
        case .undoneTime: UndoneTimeCall.self
        case .lookups: LookupCall.self
        case .search: SearchCall.self
        case .joins: JoinCall.self
        case .history: HistoryCall.self
        case .write: WriteCall.self
        case .part: PartCall.self
        case .expunge: ExpungeCall.self
        case .scan: ScanCall.self
        case .definitions: DefinitionsCall.self
        case .reindex: ReindexCall.self
        case .publish: PublishCall.self
        case .protect: ProtectCall.self
        case .startExport: StartExportCall.self
        case .exportJob: ExportJobCall.self
        case .exportChunk: ExportChunkCall.self
        case .cancelExport: CancelExportCall.self
        case .identityScan: IdentityScanCall.self
        case .appliedIndex: AppliedIndexCall.self
        case .witnessedLookups: WitnessedCall<LookupCall>.self
        case .witnessedIdentities: WitnessedCall<DetailedIdentityCall>.self
        case .identities: IdentityCall.self
        case .detailedIdentities: DetailedIdentityCall.self
        case .links: LinkCall.self
        case .pastIdentities: PastIdentityCall.self
        case .erasureNote: ErasureNote.self
        case .probes: ProbeCall.self
        case .notes: NoteCall.self
        case .service: nil
        case .ownedRecord: OwnedRecordCall.self
        case .review: ReviewCall.self
        case .holds: HoldsCall.self
        case .uniqueValues: UniqueValuesCall.self
        }
    }

    var mayRepeat: Bool {
        self != .write && self != .expunge && self != .erasureNote && self != .part
    }
}

extension Partition {
    @_semantics("optimize.sil.specialize.generic.never")
    func run<Call: PartitionCall>(_ call: Call) async throws(FHIRFailure) -> Call.Reply {
        do { return try await call.run(on: self) } catch {
            var failure = FHIRFailure(wrapping: error)
            if failure.isStoreUnavailable, !failure.namesPartition, !isWholeBase {
                failure.diagnostics += " (partition \(db.settings.mount).\(number))"
                failure.namesPartition = true
            }
            throw failure
        }
    }
}
