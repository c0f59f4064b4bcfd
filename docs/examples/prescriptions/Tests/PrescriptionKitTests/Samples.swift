import Foundation
import PrescriptionKit
import SpineClient
import SpineTesting

let prescriptionID = "000001-Y99999-000001"

/// The package's directory.
let packageFolder = URL(filePath: #filePath)
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

/// The text of a file, with each key of `edits` replaced by its value.
func text(of file: URL, _ edits: [String: String] = [:]) throws -> String {
    struct NotFound: Error { let text: String }
    var text = try String(contentsOf: file, encoding: .utf8)
    for (old, new) in edits {
        guard text.contains(old) else { throw NotFound(text: old) }
        text = text.replacingOccurrences(of: old, with: new)
    }
    return text
}

/// An invented message from the `Messages` directory.
func sampleText(_ name: String, _ edits: [String: String] = [:]) throws -> String {
    try text(of: packageFolder.appending(path: "Messages/\(name).json"), edits)
}

func sample(_ name: String, _ edits: [String: String] = [:]) throws -> Message {
    try Message(Data(sampleText(name, edits).utf8))
}

/// Runs `body` with a service on an empty store, after sending it the named samples.
func withService(
    after names: [String] = [],
    _ body: (PrescriptionService, InMemorySpine) async throws -> Void
) async throws {
    try await InMemorySpine.with { client, spine in
        let service = try await PrescriptionService(client: client)
        for name in names { try await service.send(name) }
        try await body(service, spine)
    }
}

extension PrescriptionService {
    @discardableResult
    func send(_ name: String, _ edits: [String: String] = [:]) async throws -> Receipt {
        try await handle(sample(name, edits))
    }

    /// Nil if the message is accepted.
    func refusal(of name: String, _ edits: [String: String] = [:]) async throws -> Refusal? {
        do {
            try await send(name, edits)
            return nil
        } catch let refusal as Refusal {
            return refusal
        }
    }
}
