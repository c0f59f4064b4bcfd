import FHIRCore
import JSON
import Primitives
import RecordModel

extension PartitionLayout {
    /// The partitions that get a key when a plain base moves in.
    ///
    /// - Parameters:
    ///   - versions: all of one key, oldest first.
    ///   - read: gives those of another key.
    package func destinations(of versions: [RecordVersion], read: (Bytes) throws -> [RecordVersion])
        throws -> [Int]
    {
        guard let key = versions.first?.key, !key.starts(with: "$export/".utf8) else { return [] }
        // Versions keep their revisions, so a Subscription's position holds in every partition.
        if key.starts(with: "$subscription/".utf8) { return Array(all) }
        if key == RecoveryHold.marker { return Array(all) }
        if let hold = RecoveryHold(
            key: key, value: versions.compactMap(\.content).last?.value ?? [])
        {
            let held = try destinations(of: read(hold.resourceKey), read: read)
            return held.isEmpty
                ? [hold.patient.map(home(of:)) ?? self.directory(of: hold.resourceKey).partition]
                : held
        }
        let directory = directory(of: key)
        guard !directory.isFixed, let record = versions.compactMap(\.content).last,
            let tree = (try? JSONParser.parse(record.value))?.object
        else { return [directory.partition] }
        if let patient = RoutingNames(of: tree).patients.min() { return [home(of: patient)] }
        // A receipt, Provenance or Binary may be written again together with the resource that it points to.
        let links = ResourceLink.all(in: tree["target"] ?? tree["securityContext"] ?? .null)
        let target: Bytes? =
            ResourceKey(key) == nil
            ? Bytes("DocumentReference/\(tree["id"]?.string ?? "")".utf8) : links.first?.target.key
        let pointer = try destinations(of: target.map(read) ?? []) { _ in [] }
        return pointer.isEmpty ? [directory.partition] : pointer
    }
}
