import FHIRDatabase
import Foundation
import HTTPTypes
import JSON
import NHSRecords
import Testing

/// Sends the EPS messages of fragments.json. A prescription is named by a serial number.
struct PrescriptionClient: Sendable {
    static let (patient, other) = ("9991000003", "9990000026")

    let admin: FHIRClient
    var rights = ""

    static func id(_ serial: Int) -> PrescriptionID {
        "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ+".lazy.compactMap {
            PrescriptionID("\(100_000 + serial)-Y99999-00000\($0)")
        }.first!
    }

    /// - Parameter changes: as in `RuleRequest`, each after a comma.
    static func record(
        _ number: String = patient, at pharmacy: String? = "FA001", _ changes: String = ""
    ) throws -> [UInt8] {
        let nomination =
            pharmacy.map { "'extension/0/valueReference/identifier/value':'\($0)'" }
            ?? "'extension':null"
        return try RuleRequest(
            ["$patient{'id':'\(number)','meta':{'versionId':'1'},\(nomination)\(changes)}"], [:]
        ).body ?? []
    }

    func register(
        _ number: String = patient, at pharmacy: String? = "FA001", _ changes: String = ""
    ) async throws {
        // Only an update that names the version removes a label.
        let version: String? = try await admin.get("Patient/\(number)").headers[.eTag]
        let reply = try await admin.send(
            .put, "Patient/\(number)", version.map { ["If-Match": $0] } ?? [:],
            bytes: Self.record(number, at: pharmacy, changes))
        try #require(reply.status / 100 == 2, "\(reply.issue)")
    }

    @discardableResult
    func send(
        _ message: String, _ serial: Int, for number: String = patient,
        at pharmacy: String = "FA001",
        requestID: String = randomResourceID()
    ) async throws -> FHIRReply {
        let isPrescribing = message.hasPrefix("nominated") || message.hasPrefix("cancellation")
        let path =
            message.hasPrefix("release")
            ? "Task/$release" : message == "claim" ? "Claim" : "$process-message"
        let body = String(decoding: try RuleRequest(["$" + message], [:]).body ?? [], as: UTF8.self)
            .replacingOccurrences(of: "000000-Y99999-00001G", with: Self.id(serial).text)
            .replacingOccurrences(of: Self.patient, with: number).replacingOccurrences(
                of: "FA001", with: pharmacy)
        return try await admin.with(
            "spine/eps.prescriber:Y99999 spine/eps.dispenser:\(pharmacy) \(rights)"
        ).send(
            .post,
            "\(FHIRClient.origin)/fhir-\(isPrescribing ? "prescribing" : "dispensing")/FHIR/R4/\(path)",
            ["X-Request-ID": requestID], bytes: Array(body.utf8))
    }

    func order(_ serial: Int, for number: String = patient, at pharmacy: String = "FA001")
        async throws
    {
        let reply = try await send("nominated", serial, for: number, at: pharmacy)
        try #require(reply.status == 200, "\(reply.issue)")
    }

    func download(_ pharmacy: String, requestID: String = randomResourceID()) async throws -> [Int]
    {
        let reply = try await send(
            "release{'parameter/3':null}", 0, at: pharmacy, requestID: requestID)
        try #require(reply.status == 200 && !reply.says("OperationOutcome"), "\(reply.issue)")
        return reply.body.items("parameter")[0]["resource"]!.items("entry").compactMap {
            order -> Int? in
            let id = order["resource"]?.items("entry")[1]["resource"]?["groupIdentifier"]?["value"]?
                .string
            return id.flatMap { Int($0.prefix(6)) }.map { $0 - 100_000 }
        }.sorted()
    }

    func track(_ rest: String) async throws -> FHIRReply {
        try await admin.with("spine/eps.tracker \(rights)").get(
            "\(FHIRClient.origin)/clinical-prescription-tracker/RequestGroup\(rest)",
            ["X-Request-ID": randomResourceID()])
    }

    func track(_ serial: Int) async throws -> FHIRReply {
        try await track("/\(Self.id(serial).text)")
    }
}

extension FHIRReply {
    func says(_ part: String) -> Bool {
        String(decoding: text, as: UTF8.self).range(of: part) != nil
    }

    /// The status, and the code of an error.
    var serviceResult: String {
        let code = body.items("issue").first?["details"]?.items("coding").first?["code"]?.string
        return "\(status)" + (code.map { " " + $0 } ?? "")
    }
}
