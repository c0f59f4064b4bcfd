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

    /// For a base without the marker.
    init() { (all, marker, appliedIndex, since) = ([], nil, .zero, nil) }

    init(_ view: SearchView) throws {
        let record = try view.reader.record(Self.markerKey)
        marker = record?.modRevision
        appliedIndex = view.reader.appliedIndex
        let stored = record.flatMap { Int64(String(decoding: $0.value, as: UTF8.self)) }
        since = stored.map { Revision($0) } ?? record?.createRevision
        all = try since.map { try UniqueParameter.all(in: view, since: $0) } ?? []
    }

    func markerRecord(after revision: Revision) -> PutRequest {
        PutRequest(key: Self.markerKey, value: Bytes("\((since ?? revision.next).rawValue)".utf8))
    }

    var compares: [Compare] {
        (marker.map(Precondition.version) ?? .absent).compares(Self.markerKey)
    }
}
