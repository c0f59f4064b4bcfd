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

    /// For a base without the marker.
    init() { (all, marker, appliedIndex) = ([], nil, .zero) }

    init(_ view: SearchView) throws {
        let record = try view.reader.record(Self.markerKey)
        marker = record?.modRevision
        appliedIndex = view.reader.appliedIndex
        all = try record.map { try UniqueParameter.all(in: view, since: $0.createRevision) } ?? []
    }

    var compares: [Compare] {
        (marker.map(Precondition.version) ?? .absent).compares(Self.markerKey)
    }
}
