import Diagnosis
import Foundation
import Primitives
import Surveys
import Testing

@testable import OperatorTools

@Suite struct FormatTests {
    private static let pieces = [
        "a", "é", "e\u{301}", "😀", "\"", "\\", "\n", "\r", "\t", " ", "#", ": ", "{", "}", ",", "=",
        "\u{85}", "\u{2028}", "\u{FEFF}", "\u{7F}", "null", "*", "1",
    ]

    private func text(_ generator: inout SeededGenerator) -> String {
        (0..<Int.random(in: 0...12, using: &generator)).map { _ in
            Self.pieces.randomElement(using: &generator) ?? ""
        }.joined()
    }

    @Test func metricsAreReadAsPrometheusWritesThem() throws {
        let metrics = try MetricSet(
            parsing: "# HELP a b\r\n\r\na 1 1700000000\nb{x=\"1\",y=\"2\",} -8e-06\r\nc NaN\nd +Inf"
        )
        #expect(metrics.value("a") == 1)
        #expect(metrics.value("b", ["y": "2"]) == -8e-06)
        #expect(metrics.value("b", ["y": "1"]) == nil)
        #expect(metrics.samples.keys.sorted() == ["a", "b"])
        #expect(throws: Unavailable("line 2 of /metrics is malformed")) {
            try MetricSet(parsing: "a 1\n<html>")
        }
    }

    @Test func anyLabelSurvivesAndAnyTruncationIsRefused() throws {
        var generator = SeededGenerator(seed: 23)
        for _ in 0..<500 {
            let label = text(&generator)
            let escaped = label.unicodeScalars.map {
                ["\\": "\\\\", "\"": "\\\"", "\n": "\\n"][String($0)] ?? String($0)
            }.joined()
            let line = "m{l=\"\(escaped)\"} 7"
            #expect(try MetricSet(parsing: line).value("m", ["l": label]) == 7)
            let cut = line.utf8.prefix(Int.random(in: 1..<line.utf8.count, using: &generator))
            #expect(throws: Unavailable.self) {
                try MetricSet(parsing: String(decoding: cut, as: UTF8.self))
            }
        }
    }

    @Test func anyPathSurvivesTheContextFile() throws {
        var generator = SeededGenerator(seed: 23)
        for _ in 0..<500 {
            var (file, context) = (ContextFile(), ClusterContext())
            (context[.endpoints], context[.cacert]) = ("[::1]:2379", "/" + text(&generator))
            file.current = ["null", "010", nil].randomElement(using: &generator) ?? nil
            file.contexts = ["null": context, "010": context]
            #expect(try ContextFile(parsing: Array(file.yaml.utf8)) == file)
        }
    }

    @Test(arguments: [
        ("- a", "line 1: the file must be a mapping"),
        ("context: a", "line 1: unknown key \"context\""),
        (
            "contexts:\n  a:\n    endpoints: h:1\n    password: x",
            "line 4: unknown key \"password\""
        ),
        ("contexts:\n  a: {endpoints: [[h]]}", "line 2: endpoints must be text"),
        ("contexts:\n  a: {endpoints: 'h:1', cacert: ca.pem}", "line 2: context a: cacert must be"),
        ("contexts:\n  a: {endpoints: 'h:1', cert: /c}", "line 2: context a: cert and key must"),
        ("contexts:\n  a:", "line 2: context a: it needs endpoints"),
        ("contexts:\n  a b: {endpoints: 'h:1'}", "line 2: a context name is"),
    ])
    func aBadContextFileIsRefusedWithItsLine(yaml: String, start: String) {
        let error = #expect(throws: OperatorError.self) {
            try ContextFile(parsing: Array(yaml.utf8))
        }
        #expect(error?.description.hasPrefix(start) == true, "\(String(describing: error))")
    }

    @Test(arguments: [
        ("https://n2:2379", "https://n1:2379", true), ("http://n2:2379", "https://n1:2379", false),
        ("http://localhost:2379", "http://n1:2379", false),
        ("http://0.0.0.0:2379", "http://n1:2379", false),
        ("http://[::1]:2379", "http://n1:2379", false),
        ("http://127.0.0.1:2389", "http://localhost:2379", true),
    ])
    func whichAdvertisedURLsAreContacted(url: String, origin: String, isContacted: Bool) {
        #expect((Survey.objection(to: url, learnedFrom: origin) == nil) == isContacted)
    }

    @Test func aMemberNameCannotLeaveItsFolder() {
        #expect(DebugBundle.fileName("../a/é") == ".._a__")
        let name = DebugBundle.fileName(String(repeating: "n", count: 300))
        let longest = "spine-debug/members/\(name)-ffffffffffffffff/metrics-earlier.txt"
        #expect(longest.utf8.count <= TarWriter.pathBytesMax)
    }

    @Test func aFileThatAppearsMeanwhileIsNotOverwritten() throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let path = folder.appending(path: "bundle").path
        try PrivateFile.create(path, [1])
        #expect(throws: OperatorError.self) { try PrivateFile.create(path, [2]) }
        #expect(FileManager.default.contents(atPath: path) == Data([1]))
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder.path) == ["bundle"])
    }
}
