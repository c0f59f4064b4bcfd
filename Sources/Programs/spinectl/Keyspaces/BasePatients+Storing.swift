import AccessModel
import ArgumentParser
import RecordModel
import SpineClient
import WireProtocol

extension BasePatients: ExpressibleByArgument {
    static var help: ArgumentHelp {
        "Whose patients a FHIR base has. With nhs, it follows the restrictions and merges in PDS. With other, it never asks PDS."
    }

    static func check(_ name: String) throws {
        guard KeyspaceID(name: name)?.isFHIR == true else {
            throw ValidationError("--patients applies only to a FHIR base, named fhir-NAME")
        }
    }

    /// nil, with a warning, if the base is closed or the user may not read it.
    static func read(from base: String, isPartitioned: Bool, _ connection: ConnectionOptions)
        async throws -> BasePatients?
    {
        try await connection.run(keyspace: isPartitioned ? "\(base).1" : base) { client in
            do throws(SpineError) {
                return BasePatients(stored: try await client.record(key, serializable: true)?.value)
            } catch {
                complain("warning: cannot read whose patients \(base) has: \(error.message)")
                return nil
            }
        }
    }

    func store(in base: Spine_V1_KeyspaceState, _ connection: ConnectionOptions) async throws {
        do {
            try await connection.run(keyspace: base.shards.isEmpty ? base.name : "\(base.name).1") {
                _ = try await $0.put(Self.key, value)
            }
        } catch {
            complain(
                "\(base.name) exists, but its patients may not be set. Run spinectl keyspace set \(base.name) --patients \(rawValue)"
            )
            throw error
        }
    }
}
