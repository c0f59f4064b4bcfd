import ArgumentParser
import Foundation
import Logging

/// The flags for the log, which goes to standard error (docs/operations/install.md).
struct LogOptions: ParsableArguments {
    /// etcd's names and swift-log's.
    private static let levels: [String: Logger.Level] = [
        "": .info, "warn": .warning, "dpanic": .critical, "panic": .critical, "fatal": .critical,
    ].merging(Logger.Level.allCases.map { ($0.rawValue, $0) }) { $1 }

    @Option(help: "text, or json for one object per line. (default: text)")
    var logFormat = ""
    @Option(help: "The lowest level that is logged: debug, info, notice, warn, error or fatal.")
    var logLevel = "info"
    @Option(help: "etcd's way to choose the format: zap means json, unless --log-format is given.")
    var logger = ""

    func validate() throws {
        guard ["", "text", "console", "json"].contains(logFormat) else {
            throw ValidationError("--log-format: \"\(logFormat)\" must be text or json")
        }
        guard ["", "zap", "capnslog"].contains(logger) else {
            throw ValidationError("--logger: \"\(logger)\" must be zap or capnslog")
        }
        guard Self.levels[logLevel.lowercased()] != nil else {
            throw ValidationError(
                "--log-level: \"\(logLevel)\" must be debug, info, notice, warn, error or fatal")
        }
    }

    var format: LogFormat { LogFormat(logFormat: logFormat, logger: logger) }

    /// Call once.
    func makeLogger() -> Logger {
        LoggingSystem.bootstrap {
            [format, level = Self.levels[logLevel.lowercased()] ?? .info] label in
            var handler: any LogHandler =
                format == .json ? JSONLogHandler() : StreamLogHandler.standardError(label: label)
            handler.logLevel = level
            return handler
        }
        return Logger(label: "spined")
    }
}

enum LogFormat {
    case text, json

    init(logFormat: String?, logger: String?) {
        let isGiven = logFormat?.isEmpty == false
        self = (isGiven ? logFormat == "json" : logger == "zap") ? .json : .text
    }

    /// Writes a message about the process's start or end, whatever the log level.
    func say(_ line: String, level: Logger.Level) {
        switch self {
        case .text: try? FileHandle.standardError.write(contentsOf: Data("spined: \(line)\n".utf8))
        case .json: JSONLogHandler.write(line, level: level, source: "spined")
        }
    }
}
