# A Celery application with its default options. With an argument, this file adds that job.
import os
import sys
import time

from celery import Celery

app = Celery("receipts", broker=os.environ["REDIS_URL"])


@app.task(name="send", acks_late="ACKS_LATE" in os.environ, reject_on_worker_lost=True)
def send(order):
    time.sleep(0.2)
    print(f"sent {order}")


if __name__ == "__main__":
    send.delay(sys.argv[1])
