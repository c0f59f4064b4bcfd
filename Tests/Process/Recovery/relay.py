"""Pauses or kills spinectl when the cluster has executed one of its calls."""

import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
from Harness.calls import PATIENCE
from lib import processes


class Relay(grpc.GenericRpcHandler):
    """Passes unary calls to a member, and withholds the response to one of them."""

    def __init__(self, endpoint, method, count):
        self.channel = grpc.insecure_channel(endpoint, options=[("grpc.enable_http_proxy", 0)])
        self.method, self.left = method, count
        self.reached, self.released = threading.Event(), threading.Event()

    def service(self, details):
        def relay(request, context):
            try:
                metadata = [pair for pair in details.invocation_metadata if pair[0] != "user-agent"]
                response = self.channel.unary_unary(details.method)(request, timeout=PATIENCE, metadata=metadata, wait_for_ready=True)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
            if details.method.endswith(f"/{self.method}"):
                self.left -= 1
                if self.left == 0:
                    self.reached.set()
                    self.released.wait()
            return response

        return grpc.unary_unary_rpc_method_handler(relay)


@contextmanager
def paused_at(site, cluster, stage, words):
    """Gives a function that lets spinectl finish, and returns its output. Without that, spinectl is killed."""
    relay = Relay(cluster.nodes[0].endpoint, *stage)
    server = grpc.server(ThreadPoolExecutor(8), handlers=[relay])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    command = [site.ctl.program, *words, "--endpoints", f"127.0.0.1:{port}", "--timeout", PATIENCE]
    process = subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def resume(succeeds=True):
        relay.released.set()
        output = process.communicate(timeout=3 * PATIENCE)[0]
        assert (process.returncode == 0) == succeeds, output
        return output

    try:
        processes.wait_until("the stage", lambda: relay.reached.is_set() or process.poll() is not None, PATIENCE)
        assert relay.reached.is_set(), process.communicate()[0]
        yield resume
    finally:
        process.kill()
        process.wait()
        process.stdout.close()
        relay.released.set()
        server.stop(0).wait()
        relay.channel.close()


def kill_at(site, cluster, stage, words):
    with paused_at(site, cluster, stage, words):
        pass
