import AccessModel
import FHIRSearch
import Primitives
import RecordModel

/// The keys of a FHIR base that the server maintains, and that a reconciliation does not compare
/// (docs/formats/fhir-records.md).
///
/// The replay has a list of its own. Sharing it would hide a record that was put on it by mistake.
package enum ServerKeys {
    private static let holdPrefix = Bytes("$hold/".utf8)
    private static let prefixes: [Bytes] =
        [
            "$also/", "$at/", "$binary/", "$exceptions/", "$export/", "$fence/", "$identity/",
            "$merged/",
            "$erased/", "$label/", "$nhs-numbers/",
            "$nominations/", "$owner/",
            "$recent/", "$removing/", "$request/", "$revoked/", "$spent/", "$subscription/",
        ].map { Bytes($0.utf8) } + [holdPrefix]
    private static let keys: [Bytes] = [
        "$binaries", "$definitions", "$directory", "$holds", "$identities", "$patients",
        "$published", "$unique",
    ].map { Bytes($0.utf8) }

    package static func contains(_ key: ArraySlice<UInt8>, in group: KeyspaceID) -> Bool {
        key.first == UInt8(ascii: "$") && group.isFHIR
            && (prefixes.contains { key.starts(with: $0) }
                || keys.contains { key.elementsEqual($0) })
    }

    /// For an excluded version of one of these keys; nil if it is harmless, or a recovery's own.
    package static func warning(of version: RecordVersion, in base: KeyspaceID) -> String? {
        guard version.authorship.kind == .direct else { return nil }
        return harm(of: version, in: base).map {
            "a revert does not undo that an excluded write has " + $0
        }
    }

    /// What an excluded version of one of these keys has done that a revert leaves in force; nil if it is harmless.
    static func harm(of version: RecordVersion, in base: KeyspaceID) -> String? {
        // A revert only ever makes a base follow PDS again.
        if version.key == BasePatients.key, BasePatients(stored: version.content?.value) == .nhs {
            return
                "changed whose patients \(base) has; check it with `spinectl keyspace show`, and use `spinectl keyspace set --patients`"
        }
        if version.key.starts(with: "$nhs-numbers/".utf8) {
            return version.content?.version == 1
                ? "assigned a block of NHS numbers in \(base); find it with `spinectl pds block list`, and use `spinectl pds block retire`"
                : nil
        }
        if version.key.starts(with: "$exceptions/of/".utf8), version.content != nil {
            return version.actor == nil
                ? nil
                : "acknowledged exceptions of prescriptions in \(base); review them with `spinectl eps exceptions --all`"
        }
        if version.key.starts(with: "$binary/".utf8), version.isExpunge {
            return
                "erased the protection of Binaries in \(base); store their letters again"
        }
        guard version.content == nil, !version.isByRetention else { return nil }
        if version.key.starts(with: "$identity/".utf8), version.isExpunge {
            return
                "erased identity records in \(base), so deleted Patients may have lost their facts; find them in a restore under another name"
        }
        // The server deletes the mark of a separation once it has listed the records.
        if version.key.starts(with: holdPrefix),
            !version.key.starts(with: "$hold/$merge-pending/".utf8)
        {
            return "cleared recovery holds or marks in \(base); review those records again"
        }
        return version.key.starts(with: "$spent/".utf8)
            ? "deleted records under $spent/ in \(base), so what they protect can be used again"
            : nil
    }

    /// nil for any other key than a hold's. A mark withholds nothing, and names no resource here.
    static func resource(heldBy key: Bytes) -> Bytes? {
        guard key.starts(with: holdPrefix) else { return nil }
        let rest: ArraySlice<UInt8> = key.dropFirst(holdPrefix.count)
        guard rest.first != UInt8(ascii: "$"), let end = rest.lastIndex(of: UInt8(ascii: "/"))
        else { return nil }
        return Bytes(rest[..<end])
    }
}
