import FHIRProfiles
import FHIRTerminology
import FHIRValidation
import JSON

@testable import FHIRTools
@testable import NHSRecords

/// libFuzzer's entry point. Built only by `Cluster/run fuzz --target documents`.
///
/// The first byte selects the target, in the order of `SEEDS` in Tests/Fuzz/fuzz_documents.py.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = UnsafeBufferPointer(start: data, count: count)
    let bytes = Array(input.dropFirst())
    do {
        switch (input.first ?? 0) % 5 {
        case 0: fuzzSignature(bytes)
        case 1: fuzzDirectory(String(decoding: bytes, as: UTF8.self))
        case 2:
            try fuzzHistory(bytes)
            try fuzzSplitter(bytes)
        case 3: try fuzzQuestionnaire(bytes)
        default: try fuzzTerminology(bytes)
        }
    } catch {
        fatalError("\(error)")
    }
    return 0
}

private func fuzzSignature(_ bytes: [UInt8]) {
    _ = try? XMLSignature(bytes)
    guard let order = (try? JSONParser.parse(bytes)).map(SignedOrder.init) else { return }
    _ = try? order.signature()
    guard let form = try? order.canonicalForm(signedAt: 0) else { return }
    let later = try? order.canonicalForm(signedAt: 86_400_000)
    precondition(form != later, "The signed form does not cover the time")
}

private func fuzzDirectory(_ text: String) {
    if let file = try? OrganisationFile(text) {
        _ =
            OrganisationList(file.kind).importing(file, isComplete: true, replaces: false, at: "")
            .list?.records
    }
    _ = try? EventSubscription.Criteria(text)
    let parameters = text.split(separator: "&").map { pair in
        (
            name: String(pair.prefix { $0 != "=" }),
            value: String(pair.drop { $0 != "=" }.dropFirst())
        )
    }
    _ = try? DirectoryQuery(.organisation, parameters, on: "2026-01-01")
}

private func fuzzHistory(_ bytes: [UInt8]) throws {
    var (rest, labels) = (bytes, [VersionLabel]())
    let reader = DocumentReader(file: "input.json") { item in
        guard case .document(let outer) = item else { return }
        try outer.unwrap(notify: { _ in }) { document in
            for entry in document.value["entry"]?.array ?? [["resource": document.value]] {
                guard let version = try? SourceVersion(entry: entry, inHistory: true) else {
                    continue
                }
                precondition(version.name.utf8.count { $0 == 0x2F } == 1, "A name is not Type/id")
                _ = version.resource.map(MigratedForm.comparable)
                if let resource = version.resource {
                    _ = AttachmentGaps.problem(of: resource)
                    let storable = UnresolvedReferences(in: resource).resource
                    precondition(
                        UnresolvedReferences(in: storable).texts.isEmpty, "A reference is left")
                }
                labels.append(version.label)
            }
        }
    }
    try reader.read {
        ByteStream {
            defer { rest = [] }
            return rest
        }
    }
    for (a, b) in zip(labels, labels.dropFirst()) {
        precondition(
            a.isOlder(than: b) != true || b.isOlder(than: a) == false,
            "Two versions have no consistent order")
    }
}

private func fuzzSplitter(_ bytes: [UInt8]) throws {
    var (whole, cut) = (MemberSplitter(member: "data"), MemberSplitter(member: "data"))
    let text: [UInt8] = whole.take(bytes)
    precondition(
        bytes.flatMap { cut.take([$0]) } == text && cut.rest == whole.rest,
        "The result depends on the pieces")
    guard var object = (try? JSONParser.parse(bytes))?.object, whole.hasMember else { return }
    let data: [UInt8] = Array((object["data"]?.string ?? "").utf8)
    precondition(data == text || data.contains { $0 >= 0x80 }, "The text is not the member's")
    object["data"] = ""
    let rest: JSONValue = try JSONParser.parse(whole.rest)
    precondition(rest == .object(object), "The rest has changed")
}

private let cache = ProfileCache()

private func fuzzQuestionnaire(_ bytes: [UInt8]) throws {
    guard let pair = (try? JSONParser.parse(bytes))?.array, pair.count == 2 else { return }
    let validator = ProfileValidator(source: InMemoryDefinitions(), cache: cache)
    validator.include(pair[0])
    let issues = try validator.checkImpliedRules(pair[1])
    precondition(issues.count <= 2 * ResourceValidator.issuesMax + 1, "Too many issues")
    precondition(ValidationResult(issues).isValid, "An issue would fail a write")
}

/// The input is an object of parameters, with an array for each that repeats.
private func fuzzTerminology(_ bytes: [UInt8]) throws {
    guard let members = (try? JSONParser.parse(bytes))?.object?.members else { return }
    let parameters = OperationParameters(
        members.flatMap { member in (member.value.array ?? [member.value]).map { (member.name, $0) }
        })
    let operations: [TerminologyOperation] = [
        .expand, .validateInValueSet, .validateInCodeSystem, .lookup, .subsumes, .translate,
    ]
    for operation in operations {
        do {
            _ = try Terminology(source: InMemoryDefinitions()).perform(
                operation, parameters, instance: nil, acceptLanguage: nil, timestamp: "2024")
        } catch is TerminologyError {}
    }
}
