import Foundation
import PackagePlugin

/// Generates `stampedCommit()` for the target `ProductVersion`.
///
/// SwiftPM caches the manifest and the results of prebuild commands, so both would keep an old commit. A build command
/// runs whenever an input has changed, and this one touches its own input, so it runs in every build.
@main
struct StampCommit: BuildToolPlugin {
    func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
        let root = context.package.directoryURL
        let script = root.appending(path: "Plugins/StampCommit/stamp.sh")
        let output = context.pluginWorkDirectoryURL.appending(path: "Commit.swift")
        let trigger = context.pluginWorkDirectoryURL.appending(path: "trigger")
        try Data().write(to: trigger)
        return [
            .buildCommand(
                displayName: "Reading the commit", executable: URL(filePath: "/bin/sh"),
                arguments: [script.path, output.path, trigger.path], inputFiles: [trigger],
                outputFiles: [output])
        ]
    }
}
