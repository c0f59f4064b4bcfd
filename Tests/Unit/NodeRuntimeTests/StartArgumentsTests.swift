import Foundation
import Testing

@testable import NodeRuntime

/// What etcd's users write is understood, or refused by name; nothing is passed over in silence.
@Suite struct StartArgumentsTests {
    private static func words(
        _ commandLine: String..., environment: [String: String] = [:]
    ) throws(ConfigurationError) -> [String] {
        try StartArguments(commandLine, environment: environment).words
    }

    private func refused(
        _ commandLine: String..., environment: [String: String] = [:], saying parts: String...,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        do throws(ConfigurationError) {
            _ = try StartArguments(commandLine, environment: environment)
            Issue.record("taken: \(commandLine) \(environment)", sourceLocation: sourceLocation)
        } catch {
            for part in parts {
                #expect(error.description.contains(part), sourceLocation: sourceLocation)
            }
        }
    }

    @Test func booleansStandAloneOrHaveATruthValue() throws {
        let on = ["--client-cert-auth"]
        #expect(try Self.words("--client-cert-auth") == on)
        #expect(try Self.words("--client-cert-auth=true") == on)
        #expect(try Self.words("-client-cert-auth=T") == on)
        #expect(try Self.words("--client-cert-auth=false") == [])
        #expect(try Self.words("--client-cert-auth", "--client-cert-auth=0") == [])
        #expect(try Self.words("--direct-reads=true") == ["--direct-reads"])
        refused("--client-cert-auth=yes", saying: "--client-cert-auth", "yes")
    }

    @Test func valuesStandBehindAnEqualsSignOrAsTheNextWord() throws {
        #expect(try Self.words("--name", "a", "-data-dir=b=c") == ["--name=a", "--data-dir=b=c"])
        // The parser would take the word behind `--cert-file=` for its value.
        #expect(try Self.words("--cert-file", "") == ["--cert-file", ""])
        #expect(try Self.words("--cert-file=", "--name=a") == ["--cert-file", "", "--name=a"])
        #expect(try Self.words("--name", "--odd") == ["--name=--odd"])
        refused("--name", saying: "--name needs a value")
    }

    @Test func whatIsNotEtcdsGoesOnAsItIs() throws {
        #expect(
            try Self.words("--zone", "z1", "--name=a", "--listen-fhir-urls", "", "--help")
                == ["--name=a", "--zone", "z1", "--listen-fhir-urls", "", "--help"])
        #expect(try Self.words("--listen-fhir-urls=") == ["--listen-fhir-urls", ""])
        #expect(try Self.words("--zone=a=") == ["--zone=a="])
    }

    @Test func variablesAreReadAndTheCommandLineWins() throws {
        let environment = [
            "ETCD_NAME": "n1", "ETCD_PEER_CLIENT_CERT_AUTH": "true", "ETCD_DATA_DIR": "",
            "ETCDCTL_API": "3", "ETCD_NAMES": "n2", "PATH": "p",
        ]
        let all = try StartArguments([], environment: environment)
        #expect(all.words == ["--name=n1", "--peer-client-cert-auth"])
        #expect(all.warnings.count == 1)
        #expect(all.warnings.first?.contains("ETCD_NAMES") == true)
        let beside = try StartArguments(["--name=n3"], environment: environment)
        #expect(beside.words == ["--peer-client-cert-auth", "--name=n3"])
        #expect(beside.warnings.contains { $0.hasPrefix("ETCD_NAME is ignored") })
    }

    @Test func aBadValueNamesItsVariable() throws {
        refused(environment: ["ETCD_CLIENT_CERT_AUTH": "yes"], saying: "ETCD_CLIENT_CERT_AUTH")
        refused(environment: ["ETCD_AUTO_TLS": "true"], saying: "ETCD_AUTO_TLS", "--cert-file")
        // What only the parser or the node can judge.
        let late = try StartArguments([], environment: ["ETCD_HEARTBEAT_INTERVAL": "soon"])
        #expect(
            late.origins(of: "The value 'soon' is invalid for '--heartbeat-interval <ms>'")
                == ["--heartbeat-interval comes from the environment: ETCD_HEARTBEAT_INTERVAL"])
        #expect(late.origins(of: "--name is missing") == [])
        let cluster = try StartArguments(
            [], environment: ["ETCD_INITIAL_CLUSTER": "a", "ETCD_INITIAL_CLUSTER_STATE": "b"])
        #expect(cluster.origins(of: "--initial-cluster-state: b must be").count == 1)
    }

    /// A flag keeps the name under which it was an experiment.
    @Test func twoNamesOfOneFlagAreOne() throws {
        let old = ["ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME": "0s"]
        let alone = try StartArguments([], environment: old)
        #expect(alone.words == ["--corrupt-check-time=0s"])
        #expect(alone.origins(of: "--corrupt-check-time: \"0s\" must be").count == 1)
        for other in [
            try StartArguments(["--corrupt-check-time=2h"], environment: old),
            try StartArguments(
                [], environment: old.merging(["ETCD_CORRUPT_CHECK_TIME": "2h"]) { $1 }),
        ] {
            #expect(other.words == ["--corrupt-check-time=2h"])
            #expect(other.warnings.count == 1)
        }
    }

    @Test func whatDoesNothingIsSaidAndWhatMattersIsRefused() throws {
        let idle = try StartArguments(
            ["--snapshot-count=10000", "--pre-vote=true", "--auto-tls=false", "--wal-dir="],
            environment: [:])
        #expect(idle.words == [])
        #expect(idle.warnings.count == 1)
        #expect(idle.warnings.first?.contains("--log-bytes-kept") == true)
        for flag in ["--auto-tls", "--unsafe-no-fsync", "--strict-reconfig-check=false"] {
            refused(flag, saying: flag.split(separator: "=").first.map(String.init) ?? flag)
        }
        refused("--wal-dir", "log", saying: "--wal-dir", "--data-dir")
    }

    /// docs/reference/flags.md has every flag, where it belongs.
    @Test func theDocumentSaysTheSame() throws {
        let document = URL(filePath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
            .appending(path: "docs/reference/flags.md")
        var written: [String: Set<String>] = [:]
        var section = ""
        for line in try String(contentsOf: document, encoding: .utf8).split(separator: "\n") {
            if line.hasPrefix("## ") { section = String(line.dropFirst(3)) }
            guard line.hasPrefix("|"), let cell = line.split(separator: "|").first else { continue }
            for part in cell.split(separator: "`")
            where part.hasPrefix("--") && !part.hasPrefix("---") {
                written[section, default: []].insert(String(part.dropFirst(2)))
            }
        }
        let sections = Dictionary(grouping: StartFlag.etcds) { flag in
            switch flag.meaning {
            case .served: "Served"
            case .idle: "Taken, with a warning"
            case .refused: "Refused"
            }
        }
        #expect(written == sections.mapValues { Set($0.map(\.name)) })
    }
}
