import FHIRDatabase
import FHIRServer
import Foundation
import HTTPTypes
import JSON
import Primitives
import Testing

/// Plays the script's rows about one record, and applies their checks.
final class LifePlayer {
    let script: LifeScript
    let observer: LifeObserver
    var random: SeededGenerator
    /// The events so far, each with its subject.
    private(set) var history: [String] = []
    private(set) var lastReply: LifeObserver.Reply?
    /// While a Patient is deleted, and between a restore and its replay, records may be missing or held, but nothing more
    /// may be shown or allowed. A list of allergies must then be whole, refused, or have a warning.
    var mayLackRecords = false
    /// The values that an event or a response has set.
    var variables: [String: String] = [:]
    private var exports:
        [(url: String, caller: LifeCaller, place: String, due: [LifeModel.Marker])] = []
    private var model: LifeModel { observer.model }
    private var step: Int { history.count }

    init(_ observer: LifeObserver, seed: UInt64) throws {
        (script, self.observer, random) = (try LifeScript(), observer, SeededGenerator(seed: seed))
    }

    func begin(_ event: String) { history.append(event) }

    func pick<Value>(_ values: [Value]) -> Value { values.randomElement(using: &random)! }

    func play(_ section: String, about record: Int) async throws {
        for (rows, caller) in try script.turns(section) {
            try await play(rows, as: caller, about: record)
        }
    }

    func play(_ rows: [LifeScript.Row], as kind: LifeCaller.Kind, about record: Int) async throws {
        var caller = LifeCaller(kind: kind)
        let person = model.person(record)
        let other =
            model.records.indices.filter { !person.contains($0) }.randomElement(using: &random)
            ?? record
        if kind == .patient || kind == .stranger {
            caller.patient = model.records[model.survivor(kind == .patient ? record : other)].number
            // Such a token cannot use Subscriptions.
            caller.signsInByNumber = pick([true, false]) && rows[0].check != .subscribes
        }
        for row in rows {
            observer.place = "step \(step), \(row.place)"
            let fields = script.expanded(row.text, using: &random).components(separatedBy: " | ")
            var values = values(of: record, other: other)
            let request = try RuleRequest(fields, values)
            let reply = try await observer.send(request, as: caller)
            lastReply = reply
            variables["etag"] = reply.headers[.eTag] ?? variables["etag"]
            if reply.status == 201 {
                let url = reply.headers[.location]?.components(separatedBy: "/_history").first
                variables["id"] = url?.components(separatedBy: "/").last ?? reply.body["id"]?.string
            }
            var fault = try fault(in: reply, to: request, row, caller, record)
            if row.check == .blind {
                let marker = try Self.marker(row, record)
                guard model.hides(marker, from: caller, on: observer.channel(of: request)) else {
                    return
                }
                values["guess"] = marker.text
                let right = try await observer.send(RuleRequest(fields, values), as: caller)
                if Self.result(right) != Self.result(reply) {
                    fault =
                        "\(Self.result(right)) for a right guess, and \(Self.result(reply)) for a wrong one"
                }
            }
            if let fault {
                observer.report(
                    row.check.rawValue,
                    "\(kind) \(request.method) \(request.path), record \(record): \(fault)")
            }
            guard reply.isSuccess else { return }
            if row.check == .subscribes {
                observer.subscribe(try #require(variables["id"]), by: request, as: caller)
            } else if row.check == .exports {
                let due = row.argument.isEmpty || mayLackRecords ? [] : try markers(row, record)
                let url = try #require(reply.headers[.contentLocation])
                exports.append((url, caller, row.place, due))
            }
        }
    }

    func downloadExports() async throws {
        for (url, caller, place, due) in exchange(&exports, with: []) {
            observer.place = "step \(step), \(place)"
            func send(_ method: String, _ url: String) async throws -> LifeObserver.Reply {
                let line = "\(method) \(url.dropFirst(FHIRClient.origin.count))"
                return try await observer.send(RuleRequest([line], [:]), as: caller)
            }
            let status = try await send("GET", url)
            var files: [String] = (status.body["output"]?.array ?? []).map {
                $0["url"]?.string ?? ""
            }
            // An export of views.
            if let result = status.headers[.location] {
                let output = try await send("GET", result).body["parameter"]?.array?.last
                files = (output?["part"]?.array ?? []).compactMap { $0["valueUri"]?.string }
            }
            var (shown, isRefused) = (Set<LifeModel.Marker>(), status.status == 503)
            for file in files {
                let reply = try await send("GET", file)
                shown.formUnion(reply.markers)
                isRefused = isRefused || reply.status == 503
            }
            // The first is of the exported record. An unmerge may have taken the others away.
            for marker in due
            where !isRefused && !shown.contains(marker)
                && !model.hides(marker, from: caller, on: .fhir)
                && model.person(due[0].record).contains(marker.record)
            {
                observer.report(
                    "exports", "\(caller.kind) lacks the \(marker.kind) of record \(marker.record)")
            }
            _ = try await send("DELETE", url)
        }
    }

    private func values(of record: Int, other: Int) -> [String: String] {
        let (own, layout) = (model.records[record], observer.layout)
        var values: [String: String] = [
            "records": "/" + layout.general, "epsBase": "/" + layout.eps,
            "scrBase": "/" + layout.scr,
            "nrlBase": "/" + layout.nrl, "origin": FHIRClient.origin,
            "copy": (layout.general == "fhir" ? nil : model.copyID(record)) ?? own.number,
            "number": own.number, "pointerID": own.pointer,
            "current": model.records[model.survivor(record)].number,
            "other": model.records[model.survivor(other)].number, "step": "\(step)",
            "born": RuleRequest.day(-1_000 - 400 * record), "uuid": randomResourceID(),
            "guess": "nowhere", "version": own.firstVersion,
            "rx": model.prescriptions.first { $0.record == record }?.id ?? "", "issued": "0",
            "courseCode": "acute", "repeats": "0", "priority": "routine",
        ]
        for kind in LifeModel.Marker.Kind.allCases {
            let text = LifeModel.Marker(kind: kind, record: record).text
            values[kind.rawValue] = text
            values[kind.rawValue + "Data"] = Data(text.utf8).base64EncodedString()
        }
        return values.merging(variables) { $1 }
    }

    private func fault(
        in reply: LifeObserver.Reply, to request: RuleRequest, _ row: LifeScript.Row,
        _ caller: LifeCaller, _ record: Int
    ) throws -> String? {
        var response: String { "\(reply.status) \(reply.text.prefix(500))" }
        if mayLackRecords, [.ok, .overrides, .whole].contains(row.check),
            row.argument != "allergies" || !reply.isSuccess
                || strstr(reply.text, "OperationOutcome") != nil
        {
            return nil
        }
        if observer.isOutage(reply) { return nil }
        switch row.check {
        case .any, .blind, .exports: return nil
        case .ok, .subscribes: return reply.isSuccess ? nil : response
        case .refused:
            // PDS refuses a duplicate with 200.
            let isRefused =
                !reply.isSuccess || reply.body["issue"]?.array?.first?["severity"] == "error"
            return isRefused && (row.argument.isEmpty || response.contains(row.argument))
                ? nil : response
        case .overrides:
            let isAudited = reply.audited.contains { $0.overrides.contains(row.argument) }
            return reply.isSuccess && isAudited ? nil : "no override in the audit log: \(response)"
        case .sorted:
            let shown = (reply.body["entry"]?.array ?? []).map {
                $0["resource"]?[row.argument] != nil
            }
            return shown.drop { $0 }.contains(true) ? "sorted by a hidden \(row.argument)" : nil
        case .whole where row.argument == "prescriptions":
            let person = model.person(record)
            let ids = model.prescriptions.filter { $0.isOrdered && person.contains($0.record) }.map(
                \.id)
            return ids.first { strstr(reply.text, $0) == nil }.map { "lacks \($0): \(response)" }
        case .whole:
            if row.argument == "summary", model.has(.undecided, record) { return nil }
            let channel = observer.channel(of: request)
            let person = model.person(record)
            if row.argument == "allergies",
                let alien = reply.markers.first(where: { !person.contains($0.record) })
            {
                return "has the \(alien.kind) of record \(alien.record), who is another person"
            }
            let lacking = try markers(row, record).filter {
                !reply.markers.contains($0) && !model.hides($0, from: caller, on: channel)
            }
            let names = lacking.map { "the \($0.kind) of record \($0.record)" }
            return names.isEmpty ? nil : "lacks \(names.joined(separator: ", ")): \(response)"
        }
    }

    /// Those of the row's argument in all the person's records, starting with the given one.
    private func markers(_ row: LifeScript.Row, _ record: Int) throws -> [LifeModel.Marker] {
        let kinds =
            try row.argument == "allergies"
            ? LifeModel.Marker.Kind.allergies : [Self.marker(row, record).kind]
        return ([record] + model.person(record).filter { $0 != record }).flatMap { each in
            kinds.map { LifeModel.Marker(kind: $0, record: each) }
        }
    }

    private static func marker(_ row: LifeScript.Row, _ record: Int) throws -> LifeModel.Marker {
        .init(
            kind: try #require(LifeModel.Marker.Kind(rawValue: row.argument), "\(row.place)"),
            record: record)
    }

    /// The status, the total, and each entry's mode and score.
    private static func result(_ reply: LifeObserver.Reply) -> String {
        let body = reply.body
        let parts = [body["total"]] + (body["entry"]?.array ?? []).map { $0["search"] }
        let text = JSONValue.array(parts.map { $0 ?? .null }).serialized()
        return "\(reply.status) \(String(decoding: text, as: UTF8.self))"
    }
}
