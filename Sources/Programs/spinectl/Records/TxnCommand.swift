import TextFiles
import ArgumentParser
import Foundation
import SpineClient

/// RPC: `etcdserverpb.KV/Txn`, or across shards `spine.v1.Records/Write`. Reads the transaction from standard input, as etcdctl does: lines of
/// conditions, an empty line, lines of operations if they hold, an empty line, lines otherwise.
struct TxnCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "txn",
        abstract: "Run a transaction from standard input.",
        discussion: """
            The input has three blocks, separated by empty lines: the conditions, the operations \
            to run if all hold, and the operations to run otherwise.

              mod("key") > "0"          also: value, create, ver; =, !=, <, >

              put key "some value"      also: get KEY [END], del KEY [END]

              get key

            The keys may be in several shards. The transaction is then also atomic, needs \
            permission to read the keys that it deletes, and reports revision 0.
            """,
        examples: ["spinectl txn < transaction.txt"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    private struct Answer: Encodable {
        var succeeded: Bool
        var revision: Int64
        var results: [Step]
    }

    private struct Step: Encodable {
        var operation: String
        var kvs: [KeyValueOutput]?
        var deleted: Int64?
    }

    func run() async throws {
        let text: String
        do {
            text = try TextFile.decode(Array(FileHandle.standardInput.readDataToEndOfFile()))
        } catch {
            throw refusal("the transaction on standard input \(error)")
        }
        let transaction: Transaction
        do {
            transaction = try TransactionScript(text).transaction
        } catch {
            throw refusal("\(error)")
        }
        try await connection.run { client in
            let result = try await client.transaction(acrossShards: transaction)
            var rows = [[result.succeeded ? "SUCCESS" : "FAILURE"]]
            var steps: [Step] = []
            for step in result.results {
                switch step {
                case .get(let get):
                    rows += get.keyValues.map(KeyValueOutput.row)
                    steps.append(
                        Step(operation: "get", kvs: get.keyValues.map(KeyValueOutput.init)))
                case .put:
                    rows.append(["OK"])
                    steps.append(Step(operation: "put"))
                case .delete(let delete):
                    rows.append(["\(delete.deleted)"])
                    steps.append(Step(operation: "del", deleted: delete.deleted))
                case .transaction:
                    preconditionFailure("a script holds no transaction inside a transaction")
                }
            }
            try output.print(
                columns: [], rows: rows,
                json: Answer(
                    succeeded: result.succeeded, revision: result.revision, results: steps))
        }
    }
}
