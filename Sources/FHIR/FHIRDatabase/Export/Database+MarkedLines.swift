import FHIRSearch
import JSON
import Primitives

extension Database {
    /// Gives each line of an export the tags for the notices of its patients.
    ///
    /// - Parameter patients: for each line.
    func tagging(lines: Bytes, of patients: [Set<String>]) async -> Bytes {
        let found: [[RecoveryHold.Reason]] = await notices(on: patients)
        guard found.contains(where: { !$0.isEmpty }) else { return lines }
        let newline = UInt8(ascii: "\n")
        var tagged: Bytes = []
        for (line, reasons) in zip(lines.split(separator: newline), found) {
            let tree: JSONObject? =
                reasons.isEmpty ? nil : (try? JSONParser.parse(Bytes(line)))?.object
            let tags = reasons.filter { $0.tags(tree?["resourceType"]?.string) }
            if let tree, !tags.isEmpty {
                JSONValue.object(RecoveryHold.tagging(tree, with: tags)).write(into: &tagged)
            } else {
                tagged += line
            }
            tagged.append(newline)
        }
        return tagged
    }
}
