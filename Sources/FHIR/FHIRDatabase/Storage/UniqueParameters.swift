import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// The unique parameters of a base at one revision.
///
/// A FHIR write that may add one also puts a marker record, and every FHIR write compares the marker's revision.
/// A node can therefore cache them, and a base that has none pays one compare per write.
struct UniqueParameters: Sendable {
    static let markerKey = Bytes("$unique".utf8)

    let all: [UniqueParameter]
    let marker: Revision?
    let appliedIndex: LogIndex
    /// Older definitions are not in force. The marker holds it, so that it survives a deletion and revert.
    private let since: Revision?
    /// The marker's value, which also has the `BaseRules`.
    private let value: Bytes
    private(set) var isLeased = false

    /// For a base without the marker.
    init() { (all, marker, appliedIndex, since, value) = ([], nil, .zero, nil, []) }

    init(_ view: SearchView) throws {
        let record = try view.record(Self.markerKey)
        (marker, since) = (record?.modRevision, record.map(Self.since(marker:)))
        value = record?.value ?? []
        appliedIndex = view.traits.isAllLocal ? try view.reader.appliedIndex : .zero
        all = try since.map { try UniqueParameter.all(in: view, since: $0) } ?? []
    }

    /// From a member's copy of a partitioned base's definitions, which its lease keeps current.
    init(_ shared: SharedDefinitions) {
        (all, appliedIndex, since, isLeased) = (shared.unique, .zero, nil, true)
        let version: RecordVersion? = shared.versions[Self.markerKey]
        (marker, value) = (version?.modRevision, version?.content?.value ?? [])
    }

    func rules() throws(FHIRFailure) -> BaseRules { try BaseRules(marker: value) }

    static func since(marker: Record) -> Revision {
        Int64(String(decoding: marker.value.prefix { $0 != 0x0A }, as: UTF8.self)).map {
            Revision($0)
        }
            ?? marker.createRevision
    }

    func markerRecord(after revision: Revision, rules: BaseRules) -> PutRequest {
        PutRequest(
            key: Self.markerKey,
            value: Bytes("\((since ?? revision.next).rawValue)\(rules.text)".utf8))
    }

    var compares: [Compare] {
        isLeased ? [] : (marker.map(Precondition.version) ?? .absent).compares(Self.markerKey)
    }
}
