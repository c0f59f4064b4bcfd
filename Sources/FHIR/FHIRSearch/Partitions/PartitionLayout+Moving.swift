import FHIRCore
import JSON
import Primitives
import RecordModel

extension PartitionLayout {
    /// The partition that gets a key when a plain base moves in, unless the key `beside` exists.
    ///
    /// - Parameter content: the key's last version that is not a deletion.
    package func destination(of key: Bytes, content: Record?) -> (partition: Int, beside: Bytes?) {
        if let hold = RecoveryHold(key: key, value: content?.value ?? []) {
            let held = hold.resourceKey
            return (hold.patient.map(home(of:)) ?? self.directory(of: held).partition, held)
        }
        let directory = directory(of: key)
        guard !directory.isFixed, let content,
            let tree = (try? JSONParser.parse(content.value))?.object
        else { return (directory.partition, nil) }
        if let patient = RoutingNames(of: tree).patients.min() { return (home(of: patient), nil) }
        // A receipt, Provenance or Binary may be written again together with the resource that it points to.
        let links = ResourceLink.all(in: tree["target"] ?? tree["securityContext"] ?? .null)
        let target: Bytes? =
            ResourceKey(key) == nil
            ? Bytes("DocumentReference/\(tree["id"]?.string ?? "")".utf8) : links.first?.target.key
        return (directory.partition, target)
    }
}
