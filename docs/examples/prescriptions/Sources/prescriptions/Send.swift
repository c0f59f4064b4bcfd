import ArgumentParser
import Foundation
import PrescriptionKit
import SpineClient

struct Send: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Apply messages in order, and print one line for each.",
        discussion: "If any file is invalid, none is sent. A refusal does not stop later messages.")

    @OptionGroup var connection: Connection
    @Argument(help: "Files with one FHIR message each, in JSON.")
    var files: [String]

    func run() async throws {
        let messages = files.compactMap(read)
        guard messages.count == files.count else { throw ExitCode.invalidFile }
        try await connection.withService { service in
            var wasRefused = false
            for message in messages {
                let title = "\(message.prescriptionID) \(message.kind.rawValue)"
                do {
                    let receipt = try await service.handle(message)
                    let outcome = receipt.isRepeat ? "repeated" : "accepted"
                    try output("\(title) \(outcome): \(receipt.prescription.summary)")
                } catch let refusal as Refusal {
                    wasRefused = true
                    try output("\(title) refused: \(refusal)")
                } catch let error as SpineError {
                    report("\(title): \(error). Send this and the later messages again.")
                    throw ExitCode.clusterError
                }
            }
            if wasRefused { throw ExitCode.refused }
        }
    }

    private func read(_ path: String) -> Message? {
        do {
            let file = try FileHandle(forReadingFrom: URL(filePath: path))
            defer { try? file.close() }
            // One byte beyond the limit shows that a file is too large, without reading it all.
            return try Message(file.read(upToCount: Message.bytesMax + 1) ?? Data())
        } catch let error as InvalidMessage {
            report("\(path): \(error)")
        } catch {
            report("\(path): cannot read the file: \(error.localizedDescription)")
        }
        return nil
    }
}
